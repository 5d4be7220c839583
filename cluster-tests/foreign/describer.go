// The least that the group controller of Docker's InfraKit does for Group.DescribeGroup: it asks the instance plugin, reads the
// whole reply, decodes its envelope and then its result, as its JSON-RPC library does, and encodes the members again. What it does
// besides is left out: handshakes, and copies of both messages for its log.
//
//	describer SOCKET SOCKET-OF-THE-SIMULATOR
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"log"
	"net"
	"net/http"
	"os"
)

type description struct {
	ID         string
	LogicalID  *string
	Tags       map[string]string
	Properties *json.RawMessage `json:",omitempty"`
}

type object = map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", os.Args[2]) }
	plugin := http.Client{Transport: &http.Transport{DialContext: dial}}
	describe := func(w http.ResponseWriter, r *http.Request) {
		var asked struct {
			ID     json.RawMessage
			Params struct{ Name, ID string }
		}
		must(0, json.NewDecoder(r.Body).Decode(&asked))
		params := object{"Type": "compute", "Tags": object{"infrakit.group": asked.Params.ID}, "Properties": true}
		call := must(json.Marshal(object{"jsonrpc": "2.0", "method": "Instance.DescribeInstances", "params": params, "id": 1}))
		reply := must(plugin.Post("http://plugin/", "application/json", bytes.NewReader(call)))
		defer reply.Body.Close()
		var envelope struct{ Result json.RawMessage }
		must(0, json.NewDecoder(reply.Body).Decode(&envelope))
		var listed struct{ Descriptions []description }
		must(0, json.Unmarshal(envelope.Result, &listed))
		members := object{"Instances": listed.Descriptions, "Converged": true}
		result := object{"Name": asked.Params.Name, "ID": asked.Params.ID, "Description": members}
		w.Header().Set("Content-Type", "application/json")
		must(0, json.NewEncoder(w).Encode(object{"jsonrpc": "2.0", "result": result, "id": asked.ID}))
	}
	log.Fatal(http.Serve(must(net.Listen("unix", os.Args[1])), http.HandlerFunc(describe)))
}
