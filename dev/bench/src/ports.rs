//! `skep-bench ports`: the throughput of a port on one address, beside one of Docker itself.

use std::{
    env,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use skep_testkit::{docker_hosts::DockerHosts, skepd_process::SETTLE_LIMIT, wait::until_blocking};

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine, programs_of},
    statistics::quantile,
};

/// The machine's address in a network with one other machine.
const LAN: &str = "192.0.2.1";
const MAKE_LAN: &str =
    "set -e; ip netns add lan; ip link add lan0 type veth peer name eth0 netns lan
    ip address add 192.0.2.1/24 dev lan0; ip link set lan0 up
    ip -n lan address add 192.0.2.2/24 dev eth0; ip -n lan link set eth0 up";
/// Each address, and the words that run a command where its clients are.
const ADDRESSES: [(&str, &str); 2] = [("127.0.0.1", ""), (LAN, "nsenter --net=/run/netns/lan")];
/// Each load, as an argument of the client, and its unit.
const LOADS: [(&str, &str); 3] =
    [("stream", "TCP, MB/s"), ("connect", "TCP, connections/s"), ("echo", "UDP, round trips/s")];
const DOCKER_PORT: u16 = 8001;
const SKEP_PORT: u16 = 8002;
const SERVER_PORT: u16 = 80;
/// Short runs in turn cancel out changes of the machine's speed.
const RUN_TIME: Duration = Duration::from_millis(100);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const CHUNK_BYTES: usize = 256 << 10;
const DATAGRAM_BYTES: usize = 1_200;
/// The datagrams that are on their way at a time.
const WINDOW: usize = 16;

/// Measure ports on one address.
#[derive(Debug, clap::Args)]
pub struct Ports {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// How often each port is measured, in turn
    #[arg(long, default_value_t = 101)]
    rounds: usize,
}

impl Ports {
    /// Prints the median and the quartiles for each port, and of their ratio in each round.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let hosts = DockerHosts::start_untuned(1)?;
        let machine = Machine(&hosts.hosts()[0], programs_of(Some(&skepd)));
        machine.0.import_busybox(IMAGE)?;
        let _daemons = machine.form_swarm(&skepd, &[])?;
        let program = env::current_exe()?.display().to_string();
        start_servers(machine, &program)?;

        for (address, from) in ADDRESSES {
            for (load, unit) in LOADS {
                let measure = |port| -> anyhow::Result<f64> {
                    let line = format!("{from} {program} port-peer {load} {address}:{port}");
                    Ok(machine.sh(&line)?.parse()?)
                };
                for port in [DOCKER_PORT, SKEP_PORT] {
                    until_blocking("the port to answer", SETTLE_LIMIT, || measure(port))?;
                }
                let round = |_| Ok((measure(DOCKER_PORT)?, measure(SKEP_PORT)?));
                let rounds: Vec<_> = (0..self.rounds).map(round).collect::<anyhow::Result<_>>()?;
                println!(
                    "{address}, {unit}: Docker {}, Skep {}, {} %",
                    quartiles(rounds.iter().map(|(docker, _)| *docker)),
                    quartiles(rounds.iter().map(|(_, skep)| *skep)),
                    quartiles(rounds.iter().map(|(docker, skep)| 100.0 * skep / docker))
                );
            }
        }
        Ok(())
    }
}

fn quartiles(values: impl Iterator<Item = f64>) -> String {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let [low, median, high] = [0.25, 0.5, 0.75].map(|it| quantile(&values, it).unwrap_or_default());
    format!("{median:.0} ({low:.0} to {high:.0})")
}

/// Starts this program as the server of a plain container, and of a service.
fn start_servers(machine: Machine<'_>, program: &str) -> anyhow::Result<()> {
    let ports = |port: u16| {
        let both = |(address, _)| ["tcp", "udp"].map(|it| format!("{address}:{port}:80/{it}"));
        ADDRESSES.map(both).concat()
    };
    let mounts = ["/usr", "/lib", "/lib64", program]
        .map(|path| format!("--mount type=bind,readonly,src={path},dst={path}"))
        .join(" ");
    let server = format!("--stop-signal KILL {mounts} {IMAGE} {program} port-peer serve");
    machine.sh(&format!(
        "{MAKE_LAN}; docker network create plain; skep network create --driver overlay swarm
        docker run --detach --network plain -p {} {server}
        skep service create --no-resolve-image --name web --network swarm --endpoint-mode dnsrr \
          --label skep.local-ports={} {server}",
        ports(DOCKER_PORT).join(" -p "),
        ports(SKEP_PORT).join(",")
    ))?;
    Ok(())
}

/// The server, or a client that prints its rate per second.
#[derive(Debug, clap::Subcommand)]
pub enum Peer {
    /// Read and discard what TCP clients send, and return each datagram
    Serve,
    /// Send on one TCP connection
    Stream { server: SocketAddr },
    /// Open one TCP connection after the other
    Connect { server: SocketAddr },
    /// Exchange datagrams
    Echo { server: SocketAddr },
}

impl Peer {
    /// Runs it. The server never returns.
    pub fn run(self) -> anyhow::Result<()> {
        let mut buffer = vec![1; CHUNK_BYTES];
        let rate = match self {
            Peer::Serve => return Ok(serve()?),
            Peer::Stream { server } => {
                let mut stream = TcpStream::connect(server)?;
                per_second(|| stream.write_all(&buffer))? * CHUNK_BYTES as f64 / 1e6
            }
            Peer::Connect { server } => per_second(|| {
                let mut stream = TcpStream::connect(server)?;
                // A reset ends the connection, so that no port stays in TIME_WAIT.
                rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
                stream.read_exact(&mut [0])
            })?,
            Peer::Echo { server } => {
                let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
                socket.connect(server)?;
                socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
                let datagram = &mut buffer[..DATAGRAM_BYTES];
                (0..WINDOW).try_for_each(|_| socket.send(datagram).map(drop))?;
                per_second(|| socket.recv(datagram).and_then(|_| socket.send(datagram)).map(drop))?
            }
        };
        println!("{rate}");
        Ok(())
    }
}

fn per_second(mut step: impl FnMut() -> io::Result<()>) -> io::Result<f64> {
    let (started, mut count) = (Instant::now(), 0);
    while started.elapsed() < RUN_TIME {
        step()?;
        count += 1;
    }
    Ok(f64::from(count) / started.elapsed().as_secs_f64())
}

fn serve() -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, SERVER_PORT))?;
    thread::spawn(move || {
        let mut datagram = [0; DATAGRAM_BYTES];
        while let Ok((length, client)) = socket.recv_from(&mut datagram) {
            // The client notices a lost datagram.
            let _ = socket.send_to(&datagram[..length], client);
        }
    });
    let mut buffer = vec![0; CHUNK_BYTES];
    for stream in TcpListener::bind((Ipv4Addr::UNSPECIFIED, SERVER_PORT))?.incoming() {
        let mut stream = stream?;
        if stream.write_all(&[1]).is_ok() {
            while stream.read(&mut buffer).is_ok_and(|length| length > 0) {}
        }
    }
    Ok(())
}
