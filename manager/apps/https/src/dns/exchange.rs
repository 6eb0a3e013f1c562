//! Sends one DNS message to a server, and reads its answer.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use hickory_proto::{
    op::{Message, MessageType, Query},
    rr::{Name, RecordType},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use crate::error::{Result, invalid};

pub const PORT: u16 = 53;
const UDP_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a DNS query over TCP. It applies once to connecting, and again to the answer.
const TCP_TIMEOUT: Duration = Duration::from_secs(4);
/// The size of the buffer for a UDP response. Without EDNS, a server sends at most 512 bytes.
const DATAGRAM_BYTES_MAX: usize = 4096;

pub fn absolute(name: &str) -> Result<Name> {
    Name::from_ascii(format!("{name}.")).map_err(invalid)
}

/// Builds a non-recursive DNS query.
pub fn question(name: &str, kind: RecordType) -> Result<Message> {
    let mut message = Message::query();
    message.metadata.recursion_desired = false;
    message.add_query(Query::query(absolute(name)?, kind));
    Ok(message)
}

/// Uses UDP, and TCP if that gives no complete answer.
pub async fn ask(server: IpAddr, question: &Message) -> io::Result<Message> {
    let server = SocketAddr::new(server, PORT);
    let request = question.to_vec().map_err(io::Error::other)?;
    match timeout(UDP_TIMEOUT, over_udp(server, &request, question)).await {
        Ok(Ok(answer)) if !answer.metadata.truncation => Ok(answer),
        _ => Message::from_vec(&over_tcp(server, &request).await?).map_err(io::Error::other),
    }
}

async fn over_udp(server: SocketAddr, request: &[u8], question: &Message) -> io::Result<Message> {
    let local: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((local, 0)).await?;
    socket.connect(server).await?;
    socket.send(request).await?;
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Ok(answer) = Message::from_vec(&buffer[..length])
            && answer.metadata.id == question.metadata.id
            && answer.metadata.message_type == MessageType::Response
            && answer.queries == question.queries
        {
            return Ok(answer);
        }
    }
}

pub async fn over_tcp(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(request.len()).map_err(io::Error::other)?;
    let mut stream = timeout(TCP_TIMEOUT, TcpStream::connect(server)).await??;
    let exchange = async {
        stream.write_all(&[&length.to_be_bytes()[..], request].concat()).await?;
        let mut answer = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut answer).await?;
        Ok(answer)
    };
    timeout(TCP_TIMEOUT, exchange).await?
}
