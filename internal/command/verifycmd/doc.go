// Package verifycmd implements "walpost verify": it chooses the time window, runs package verify's comparison, and keeps
// the file of --daily.
package verifycmd
