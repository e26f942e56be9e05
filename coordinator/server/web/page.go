package web

import (
	"embed"
	"net/http"
	"path/filepath"
	"strings"
)

// This file serves the web page, whose files are embedded from the directory assets. guard.go has
// their content security policies, and causes.go completes one of the scripts.

//go:embed assets
var assets embed.FS

// file is a part of the page.
type file struct{ name, kind string }

// files are the page's parts by path.
var files = listFiles()

func listFiles() map[string]file {
	kinds := map[string]string{
		".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
	}
	entries, _ := assets.ReadDir("assets") // it is embedded
	all := map[string]file{}
	for _, e := range entries {
		all["/"+strings.TrimSuffix(e.Name(), "index.html")] = file{e.Name(), kinds[filepath.Ext(e.Name())]}
	}
	return all
}

const screenPath = "/screen.html"

// viewer is where the package novnc of Debian and Ubuntu puts its files, with which the page shows
// a VM's screen.
const viewer = "/usr/share/novnc"

// Routes calls register with the pattern and the handler of each of the page's files.
func Routes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	for path, f := range files {
		body, err := assets.ReadFile("assets/" + f.name)
		if err != nil {
			panic("web: " + err.Error()) // the binary was built without its parts
		}
		if path == causesPath {
			body = fillCauses(body)
		}
		pattern := "GET " + path
		if path == "/" {
			pattern += "{$}"
		}
		register(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", f.kind)
			if path == screenPath {
				w.Header().Set("Content-Security-Policy", screenPolicy)
			}
			w.Header().Set("Cache-Control", "no-cache") // a new colod has a new page
			_, _ = w.Write(body)                        // a client that went away needs no answer
		})
	}
	register("GET /novnc/", http.StripPrefix("/novnc/", http.FileServer(http.Dir(viewer))).ServeHTTP)
}
