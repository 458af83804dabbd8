// Runs one encrypted node of memberlist, the library behind Serf's and Consul's failure detector, and prints its events.
//
// Serf's command line can't tune the detector. The flags here are the options that Consul offers as `gossip_lan`,
// and default to memberlist's settings for a local network.
package main

import (
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"time"

	"github.com/hashicorp/memberlist"
)

const rejoinInterval = 3 * time.Second

type eventPrinter struct{}

func (eventPrinter) NotifyJoin(node *memberlist.Node)  { fmt.Println("up", node.Name) }
func (eventPrinter) NotifyLeave(node *memberlist.Node) { fmt.Println("down", node.Name) }
func (eventPrinter) NotifyUpdate(*memberlist.Node)     {}

func main() {
	// Before Go 1.20, every node would otherwise probe the others in the same order.
	rand.Seed(time.Now().UnixNano())

	config := memberlist.DefaultLANConfig()
	config.Events = eventPrinter{}
	config.LogOutput = io.Discard

	size := flag.Int("size", 1, "number of nodes in the complete cluster")
	secret := flag.String("secret", "", "encryption key, in Base64")
	flag.StringVar(&config.Name, "name", config.Name, "this node's name")
	flag.StringVar(&config.BindAddr, "bind", config.BindAddr, "this node's address")
	flag.DurationVar(&config.ProbeInterval, "probe_interval", config.ProbeInterval, "time between probes")
	flag.DurationVar(&config.ProbeTimeout, "probe_timeout", config.ProbeTimeout, "time until other nodes probe too")
	flag.DurationVar(&config.GossipInterval, "gossip_interval", config.GossipInterval, "time between gossip rounds")
	flag.IntVar(&config.SuspicionMult, "suspicion_mult", config.SuspicionMult, "scales a suspect's time to respond")
	flag.IntVar(&config.RetransmitMult, "retransmit_mult", config.RetransmitMult, "scales how often news is repeated")
	flag.Parse()
	seeds := flag.Args()

	key, err := base64.StdEncoding.DecodeString(*secret)
	if err != nil {
		log.Fatal("invalid secret: ", err)
	}
	config.SecretKey = key

	cluster, err := memberlist.Create(config)
	if err != nil {
		log.Fatal(err)
	}

	// memberlist leaves reconnecting after an outage to its user. A complete cluster pays nothing for this.
	for {
		if cluster.NumMembers() < *size {
			seed := seeds[rand.Intn(len(seeds))]
			if _, err := cluster.Join([]string{seed}); err != nil {
				log.Print("cannot join: ", err)
			}
		}
		time.Sleep(rejoinInterval)
	}
}
