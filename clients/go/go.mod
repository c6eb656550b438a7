module gossip-sidecar/clients/go

go 1.19

// Only the package gorilla imports these.
require github.com/gorilla/sessions v1.2.1

require github.com/gorilla/securecookie v1.1.1 // indirect
