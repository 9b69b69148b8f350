package admin

// Close frees the address of a server that is not run.
func (s *Server) Close() error {
	if s.own != nil {
		_ = s.own.Close()
	}
	return s.listener.Close()
}
