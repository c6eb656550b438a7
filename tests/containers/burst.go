// Sends COUNT requests at once, each on a connection of its own, and prints those that fail.
// Usage: burst COUNT METHOD URL BYTES    BYTES is the length of the value.
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
)

func ask(method, url, value string) error {
	var body io.Reader
	expected := value
	if method == "PUT" {
		// A reader of unknown length is sent in chunks.
		body = io.MultiReader(strings.NewReader(value))
		expected = ""
	}
	request, err := http.NewRequest(method, url, body)
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	length, err := io.Copy(io.Discard, response.Body)
	if err == nil && (response.StatusCode >= 300 || int(length) != len(expected)) {
		return fmt.Errorf("%d, %d bytes", response.StatusCode, length)
	}
	return err
}

func main() {
	count, _ := strconv.Atoi(os.Args[1])
	bytes, _ := strconv.Atoi(os.Args[4])
	value := strings.Repeat("v", bytes)

	start := make(chan struct{})
	var requests sync.WaitGroup
	for i := 0; i < count; i++ {
		requests.Add(1)
		go func() {
			defer requests.Done()
			<-start
			if err := ask(os.Args[2], os.Args[3], value); err != nil {
				fmt.Println(err)
			}
		}()
	}
	close(start)
	requests.Wait()
}
