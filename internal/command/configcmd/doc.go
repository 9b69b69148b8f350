// Package configcmd implements "walpost config".
package configcmd
