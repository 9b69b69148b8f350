// Package drillcmd implements "walpost drill". Package drill has the drills.
package drillcmd
