// Command app runs in the containers of these tests. It executes its arguments in order.
//
//	app [write PATH TEXT] [append PATH TEXT] [print TEXT] [echo] [cat PATH] [env NAME] [serve ADDRESS] [catch] [wait] [exit CODE]
//	    [await PATH TEXT] [once PATH CODE] [ignore] [trap] [id]
//	    [allocate MIB] [threads COUNT] [fill PATH MIB]
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

func main() {
	args := os.Args[1:]
	next := func() string {
		if len(args) == 0 {
			fail(fmt.Errorf("an argument is missing"))
		}
		arg := args[0]
		args = args[1:]
		return arg
	}
	for len(args) > 0 {
		switch command := next(); command {
		case "write", "append":
			path, text := next(), next()
			flags := os.O_CREATE | os.O_WRONLY
			if command == "append" {
				flags |= os.O_APPEND
			}
			f, err := os.OpenFile(path, flags, 0o644)
			fail(err)
			_, err = f.WriteString(text)
			fail(err)
			fail(f.Close())
		case "print":
			fmt.Println(next())
		case "echo": // the input
			_, err := io.Copy(os.Stdout, os.Stdin)
			fail(err)
		case "cat":
			text, err := os.ReadFile(next())
			fail(err)
			fmt.Printf("%s\n", text)
		case "env":
			name := next()
			fmt.Printf("%s=%s\n", name, os.Getenv(name))
		case "serve":
			go func(address string) { fail(http.ListenAndServe(address, http.HandlerFunc(hello))) }(next())
		case "catch": // exit with 0 on SIGTERM
			signals := make(chan os.Signal, 1)
			signal.Notify(signals, syscall.SIGTERM)
			<-signals
			fmt.Println("asked to end")
			return
		case "wait": // until killed
			signals := make(chan os.Signal, 1)
			signal.Notify(signals, syscall.SIGTERM)
			for range signals {
			}
		case "await": // until the file has this content
			for path, want := next(), next(); ; time.Sleep(20 * time.Millisecond) {
				if text, _ := os.ReadFile(path); string(text) == want {
					break
				}
			}
		case "once": // create the file and exit, unless it exists
			path, code := next(), next()
			if _, err := os.Stat(path); err != nil {
				args = []string{"write", path, "", "exit", code}
			}
		case "ignore": // SIGTERM
			signal.Ignore(syscall.SIGTERM)
		case "trap": // wait for SIGTERM, then continue
			signals := make(chan os.Signal, 1)
			signal.Notify(signals, syscall.SIGTERM)
			fmt.Println("trapping")
			<-signals
		case "id":
			fmt.Printf("%d:%d\n", os.Getuid(), os.Getgid())
		case "exit":
			code, err := strconv.Atoi(next())
			fail(err)
			os.Exit(code)
		case "allocate", "threads":
			n, err := strconv.Atoi(next())
			fail(err)
			consume(command, n)
		case "fill":
			path := next()
			n, err := strconv.Atoi(next())
			fail(err)
			fill(path, n)
		default:
			fail(fmt.Errorf("unknown command %q", command))
		}
	}
}

func hello(w http.ResponseWriter, _ *http.Request) {
	name, _ := os.Hostname()
	fmt.Fprintln(w, "hello from", name)
}

func fail(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "app:", err)
		os.Exit(1)
	}
}
