package stored

import "strconv"

const versionPrefix = "walpost schema version "

// VersionComment returns the comment of walpost.checkpoint, which holds the version of walpost's tables.
func VersionComment(version int) string { return versionPrefix + strconv.Itoa(version) }

// VersionSQL is the version in a VersionComment, or null for any other comment.
func VersionSQL(comment string) string {
	return `substring(` + comment + ` from '^` + versionPrefix + `([0-9]{1,9})$')::integer`
}
