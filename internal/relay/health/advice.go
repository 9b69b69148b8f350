package health

// Advice returns a finding with a text and a hint. A command that is not empty becomes its next step.
func Advice(code Code, text, hint, command string) Finding {
	f := finding(code, text, hint)
	if command != "" {
		f.run(command)
	}
	return f
}

// NeedOwner assigns the next step to the owner of the tables.
func (f *Finding) NeedOwner() { f.Role = byOwner }
