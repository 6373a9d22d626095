// Fetch prints the response to a GET of its argument every second.
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

func main() {
	client := http.Client{Timeout: 10 * time.Second}
	for range time.Tick(time.Second) {
		response, err := client.Get(os.Args[1])
		if err != nil {
			fmt.Println(err)
			continue
		}
		io.Copy(os.Stdout, response.Body)
		response.Body.Close()
	}
}
