// The site that cases.py describes, on Go's net/http. Argument: the port.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"time"
)

func report(request *http.Request, result any) {
	fmt.Fprintf(os.Stderr, "{\"msg\": %q, \"result\": \"%v\"}\n", request.URL.Query().Get("job"), result)
}

func read(request *http.Request) int64 {
	count, _ := io.Copy(io.Discard, request.Body)
	return count
}

func accept(response http.ResponseWriter) {
	response.Header().Set("Content-Length", "8")
	response.WriteHeader(http.StatusAccepted)
	fmt.Fprint(response, "accepted")
	response.(http.Flusher).Flush()
}

func count(response http.ResponseWriter, request *http.Request) {
	if request.URL.Query().Has("busy") {
		time.Sleep(time.Second)
	}
	fmt.Fprint(response, read(request))
}

func export(response http.ResponseWriter, request *http.Request) {
	read(request)
	for row := 0; row < 4; row++ {
		if row == 2 && request.URL.Query().Has("fail") {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprintln(response, "row")
		response.(http.Flusher).Flush()
		time.Sleep(50 * time.Millisecond)
	}
}

func store(response http.ResponseWriter, request *http.Request) {
	accept(response)
	report(request, read(request))
}

func work(response http.ResponseWriter, request *http.Request) {
	read(request)
	accept(response)
	select {
	case <-time.After(500 * time.Millisecond):
		report(request, "finished")
	case <-request.Context().Done():
		report(request, "cancelled")
	}
}

func start(response http.ResponseWriter, request *http.Request) {
	if request.URL.Path != "/app/" {
		http.NotFound(response, request)
		return
	}
	fmt.Fprint(response, "start")
}

func login(response http.ResponseWriter, request *http.Request) {
	if request.Method == http.MethodGet {
		fmt.Fprint(response, "form")
		return
	}
	http.SetCookie(response, &http.Cookie{Name: "user", Value: request.FormValue("user"), Path: "/app", HttpOnly: true})
	http.Redirect(response, request, "/app/account", http.StatusSeeOther)
}

func account(response http.ResponseWriter, request *http.Request) {
	user, err := request.Cookie("user")
	if err != nil {
		http.Redirect(response, request, "/app/login", http.StatusFound)
		return
	}
	fmt.Fprint(response, "account of ", user.Value)
}

func main() {
	http.HandleFunc("/count", count)
	http.HandleFunc("/export", export)
	http.HandleFunc("/store", store)
	http.HandleFunc("/work", work)
	http.HandleFunc("/app/", start)
	http.HandleFunc("/app/login", login)
	http.HandleFunc("/app/account", account)
	listener, err := net.Listen("tcp4", ":"+os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.Serve(listener, nil))
}
