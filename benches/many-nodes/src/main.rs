//! Runs many `libcluster` nodes in this process. Each line of standard input is a command, and gets one line in reply.
//!
//! | Command | Reply |
//! |---|---|
//! | `start IP SEED…` | `ok` |
//! | `leave IP` | `ok`, while the node says goodbye in the background |
//! | `behind COUNT IP…` | the position of the first of these nodes that doesn't have COUNT members up, or `none` |
//! | `downs` | `REPORTER>SUBJECT` for each `node_down` since the last call |
//! | `ghosts` | the address of each member that doesn't run, once for each node that lists it |
//! | `heap` | the bytes in use |

use std::{alloc::System, collections::BTreeMap, io, net::IpAddr, thread};

use libcluster::{Cluster, Delivery, Event, EventKind, Secret, Snapshot, Subscription};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

struct Node {
    cluster: Cluster,
    events: Subscription<Event, Snapshot>,
}

/// The running nodes, by IP address.
type Nodes = BTreeMap<String, Node>;

fn main() {
    let mut nodes = Nodes::new();

    for line in io::stdin().lines() {
        let line = line.expect("a command");
        let words = Vec::from_iter(line.split_whitespace());

        let reply = match words.as_slice() {
            ["start", ip, seeds @ ..] => {
                nodes.insert(ip.to_string(), start(ip, seeds));
                "ok".to_owned()
            }
            ["leave", ip] => {
                let node = nodes.remove(*ip).expect("a running node");
                thread::spawn(move || leave(node));
                "ok".to_owned()
            }
            ["behind", count, ips @ ..] => {
                let count: usize = count.parse().expect("a number");
                let first = ips.iter().position(|ip| nodes[*ip].cluster.members().up().count() != count);
                first.map_or("none".to_owned(), |position| position.to_string())
            }
            ["downs"] => take_downs(&mut nodes).join(" "),
            ["ghosts"] => ghosts(&nodes).join(" "),
            ["heap"] => {
                let stats = ALLOCATOR.stats();
                (stats.bytes_allocated - stats.bytes_deallocated).to_string()
            }
            _ => panic!("unknown command: {line}"),
        };
        println!("{reply}");
    }

    // Leaving one by one would take long, and measure nothing.
    std::process::exit(0);
}

fn start(ip: &str, seeds: &[&str]) -> Node {
    let parse = |ip: &str| ip.parse::<IpAddr>().expect("an IP address");
    let cluster = Cluster::builder("bench", Secret::inline("only used in this measurement"))
        .service("web", 8080)
        .bind((parse(ip), 7950))
        .seeds(seeds.iter().copied().map(parse))
        .attribute("zone", "eu-west-1a")
        .start()
        .expect("a free address");
    Node { events: cluster.events(), cluster }
}

fn leave(node: Node) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(node.cluster.leave());
}

fn take_downs(nodes: &mut Nodes) -> Vec<String> {
    let mut downs = Vec::new();
    for (ip, node) in nodes {
        while let Some(delivery) = node.events.try_next() {
            let Delivery::Events(batch) = delivery else { continue };
            for (_, event) in batch.iter() {
                if let (EventKind::NodeDown, Some(subject)) = (event.kind, &event.node) {
                    downs.push(format!("{ip}>{}", subject.host()));
                }
            }
        }
    }
    downs
}

fn ghosts(nodes: &Nodes) -> Vec<String> {
    let mut ghosts = Vec::new();
    for node in nodes.values() {
        let snapshot = node.cluster.members();
        let hosts = snapshot.members.keys().map(|name| name.host().to_owned());
        ghosts.extend(hosts.filter(|host| !nodes.contains_key(host)));
    }
    ghosts
}
