package registry

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// apicurio speaks version 2 of Apicurio's own API.
type apicurio struct {
	client
	register   bool
	ifExists   string
	contentID  bool
	canonical  bool // registration compares canonical forms
	exactFirst bool // a lookup prefers the version with the same text
}

type artifact struct {
	GlobalID  int64 `json:"globalId"`
	ContentID int64 `json:"contentId"`
}

func (a *apicurio) id(at subject, kind, text string) (int64, error) {
	group := artifactsOf(at)
	var found artifact
	var err error
	if a.register {
		_, err = a.ask(http.MethodPost, group+"?ifExists="+url.QueryEscape(a.ifExists)+"&canonical="+strconv.FormatBool(a.canonical), text, &found,
			"X-Registry-ArtifactId", at.name, "X-Registry-ArtifactType", kind)
		return a.number(&found), err
	}
	lookup := group + "/" + url.PathEscape(at.name) + "/meta?canonical="
	_, err = a.ask(http.MethodPost, lookup+strconv.FormatBool(!a.exactFirst), text, &found)
	if no, ok := errors.AsType[*refusal](err); ok && a.exactFirst && no.status == http.StatusNotFound {
		_, err = a.ask(http.MethodPost, lookup+"true", text, &found)
	}
	return a.number(&found), err
}

func (a *apicurio) latest(at subject) (id int64, text string, err error) {
	path := artifactsOf(at) + "/" + url.PathEscape(at.name)
	var found artifact
	if _, err = a.ask(http.MethodGet, path+"/meta", "", &found); err != nil {
		return 0, "", err
	}
	if found.GlobalID <= 0 {
		return 0, "", errNoNumber
	}
	body, err := a.ask(http.MethodGet, fmt.Sprintf("ids/globalIds/%d", found.GlobalID), "", nil)
	return a.number(&found), string(body), err
}

// stopRegistering makes id look a schema up, and compare it as a registration does.
func (a *apicurio) stopRegistering() {
	a.exactFirst = a.exactFirst || a.register && !a.canonical
	a.register = false
}

func (a *apicurio) number(of *artifact) int64 {
	if a.contentID {
		return of.ContentID
	}
	return of.GlobalID
}

// artifactsOf returns the path of the artifacts in a subject's group.
func artifactsOf(at subject) string {
	return "groups/" + url.PathEscape(cmp.Or(at.group, "default")) + "/artifacts"
}
