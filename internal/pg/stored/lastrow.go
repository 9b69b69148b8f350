package stored

// LastRow identifies the row up to which a table with increasing numbers is published. The digests of its values find
// it again after a rewrite or a dump, which change all transaction ids.
type LastRow struct {
	Column string            `json:"column"`
	Number int64             `json:"number"`
	Says   map[string]string `json:"says"` // the tablescan.ValueDigest of each column
}
