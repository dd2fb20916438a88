// CoreDNS with the plugin etcd and no others, so that it builds quickly.
package main

import (
	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/etcd"
)

func main() { coremain.Run() }
