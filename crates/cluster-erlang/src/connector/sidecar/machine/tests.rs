//! Runs `cases.txt` against ports on the loopback interface.

use std::{
    future::pending,
    io::Read as _,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

use socket2::{Domain, Socket, Type};
use tokio::{task::JoinSet, time::sleep};

use super::{Ports, is_machine_silent};

const PORT_PLEASE2_REQ: u8 = 122;

struct Port {
    socket: Socket,
    address: SocketAddr,
    _backlog: Option<TcpStream>,
}

impl Port {
    fn open(behavior: &str) -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let mut backlog = None;
        match behavior {
            "accepts" => socket.listen(8).unwrap(),
            "refuses" => {}
            // Linux ignores new connections while the backlog is full.
            "silent" => {
                socket.listen(0).unwrap();
                backlog = Some(TcpStream::connect(address).unwrap());
            }
            other => panic!("unknown behavior {other}"),
        }
        Self { socket, address, _backlog: backlog }
    }

    /// Returns all that the first connection has sent.
    fn received(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.socket.accept().unwrap().0.read_to_end(&mut bytes).unwrap();
        bytes
    }
}

#[tokio::test]
async fn a_machine_is_dead_only_if_nothing_answers() {
    let cases = include_str!("cases.txt").lines().filter(|line| !line.starts_with('#'));
    let running: JoinSet<_> = cases.map(check).collect();
    running.join_all().await;
}

async fn check(case: &str) {
    let [ping, peer, fixed, epmd, machine] = Vec::from_iter(case.split_whitespace())[..] else {
        panic!("{case}")
    };
    let (peer_port, epmd_port) = (Port::open(peer), Port::open(epmd));
    let fixed_port = (fixed != "none").then(|| Port::open(fixed));
    let ports = Ports {
        peer: peer_port.address,
        fixed: fixed_port.as_ref().map(|it| it.address.port()),
        epmd: epmd_port.address.port(),
    };
    let answer = async {
        match ping {
            "prompt" => {}
            "late" => sleep(Duration::from_millis(400)).await,
            _ => pending().await,
        }
    };
    assert_eq!(is_machine_silent(answer, ports).await, machine == "dead", "{case}");

    if epmd == "accepts" {
        let request = epmd_port.received();
        let [high, low, PORT_PLEASE2_REQ, ref name @ ..] = request[..] else {
            panic!("epmd got {request:?}")
        };
        assert_eq!(usize::from(u16::from_be_bytes([high, low])), 1 + name.len());
    }
}
