// Serves govmomi's vCenter simulator with the arguments ADDRESS CERTIFICATE KEY. Debian's package has the library, but not the program.
package main

import (
	"crypto/tls"
	"log"
	"net/url"
	"os"

	"github.com/vmware/govmomi/simulator"
)

func main() {
	inventory := simulator.VPX()
	if err := inventory.Create(); err != nil {
		log.Fatal(err)
	}
	// The simulator's own key has only 1,024 bits.
	certificate, err := tls.LoadX509KeyPair(os.Args[2], os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	service := inventory.Service
	service.Listen = &url.URL{Host: os.Args[1], User: url.UserPassword("me", "dummy-secret")}
	service.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	service.NewServer()
	select {}
}
