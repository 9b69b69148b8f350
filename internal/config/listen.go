package config

import "slices"

// LoadAdminListen returns admin.listen as Load finds it, or "" if the listener is off. It checks no other
// setting. A mistake in the file is an error only if no source sets the address, because it may hide the key.
func LoadAdminListen(src Sources) (string, error) {
	const name = "admin.listen"
	l := newLoader(src)
	options := Options()
	listen := &options[slices.IndexFunc(options, func(o Option) bool { return o.Name == name })]
	l.readFile(options)
	fileErrors := l.errs
	l.errs = nil
	l.option(listen)
	if l.cfg.origins[name].layer == layerDefault {
		l.errs = append(l.errs, fileErrors...) // they may hide the key
		l.readConnector(options)
		l.option(listen)
	}
	l.checkListen()
	if len(l.errs) > 0 {
		return "", l.errs.Capped()
	}
	return l.cfg.Admin.Listen, nil
}
