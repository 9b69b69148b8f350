// Package maintenancecmd implements "walpost maintenance": windows in which delays raise no alerts.
package maintenancecmd
