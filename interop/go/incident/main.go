// Command incident holds the parts of the doctor's campaign (interop/doctor) that need system calls or must be
// cheap in CPU time. Usage: incident COMMAND, with the command's settings as one line of JSON on standard input.
// Every command exits when its input closes, so none outlives the run that started it.
// The exception is `incident fsync SERVER FLAGS…`, which runs until the server exits, and takes it along when it is killed.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
)

func main() {
	switch os.Args[1] {
	case "container":
		runContainer(settings[container]())
	case "fsync":
		runWithFsyncDelay(os.Args[2:])
	case "load":
		runLoad(settings[load]())
	case "webhook":
		runWebhook(settings[webhook]())
	default:
		log.Fatalf("unknown command %q", os.Args[1])
	}
	fmt.Println("ready")
	must(io.Copy(io.Discard, input))
}

var input = bufio.NewReader(os.Stdin)

func settings[T any]() (value T) {
	check(json.Unmarshal(must(input.ReadBytes('\n')), &value))
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
