// Package browser opens a URL that holds a secret in the user's browser.
package browser

import (
	"errors"
	"fmt"
	"html"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// fileLifetime is how long the browser has to start.
const fileLifetime = time.Minute

// Available reports whether a browser can be started: there is a display, and the process does not
// run as root, which browsers refuse.
func Available() bool {
	display := runtime.GOOS != "linux" || os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") != ""
	return os.Geteuid() != 0 && display
}

func openCommand(file string) *exec.Cmd {
	switch runtime.GOOS {
	case "darwin":
		return exec.Command("open", file)
	case "windows":
		return exec.Command("rundll32", "url.dll,FileProtocolHandler", file)
	}
	return exec.Command("xdg-open", file)
}

// Open starts the browser. Every local user can read a command line, so the browser is given a
// private file that redirects to the URL. The file is in the home directory, because browsers in a
// snap see no other. It is removed after a minute, or by cleanUp.
func Open(url string) (cleanUp func(), err error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(home, "xebec-dashboard-*.html")
	if err != nil {
		return nil, err
	}
	cleanUp = func() { _ = os.Remove(file.Name()) }
	_, err = fmt.Fprintf(file, `<!doctype html><meta http-equiv="refresh" content="0;url=%s">`, html.EscapeString(url))
	opener := openCommand(file.Name())
	if err = errors.Join(err, file.Close()); err == nil {
		err = opener.Start()
	}
	if err != nil {
		cleanUp()
		return nil, err
	}
	go func() { _ = opener.Wait() }()
	time.AfterFunc(fileLifetime, cleanUp)
	return cleanUp, nil
}
