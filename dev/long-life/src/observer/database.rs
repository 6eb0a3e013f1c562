//! Writes rows into PostgreSQL, which acknowledges each after an fsync, and reads them back. It
//! speaks the simple query protocol itself, because a `psql` for each row would take much CPU time.

use std::{
    collections::BTreeSet,
    io::{self, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    time::{Duration, SystemTime},
};

use super::Observer;
use crate::workload::DATABASE_PORT;

pub const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Version 3.0 of the protocol, and the parameters of the session.
const STARTUP: &[u8] = b"\0\x03\0\0user\0nobody\0database\0postgres\0\0";
/// A data row begins with the number of its columns, and the length of the first.
const ROW_HEADER_BYTES: usize = 6;

/// A client that finds the machine on which the database runs.
pub struct Writer {
    addrs: Vec<Ipv4Addr>,
    connection: Option<(usize, Connection)>,
    /// No ID is tried twice, so no new row can hide a lost one.
    next_id: u64,
}

struct Connection(BufReader<TcpStream>);

impl Writer {
    pub fn new(addrs: Vec<Ipv4Addr>) -> Writer {
        Writer { addrs, connection: None, next_id: 0 }
    }

    /// Tries to write one row.
    pub fn write(&mut self, observer: &Observer) {
        let connection = self.connection.take().or_else(|| {
            let mut addrs = self.addrs.iter().enumerate();
            addrs.find_map(|(machine, addr)| Some((machine, Connection::open(*addr).ok()?)))
        });
        let Some((machine, mut connection)) = connection else { return };
        self.next_id += 1;
        let sent_at = SystemTime::now();
        let create = "create table if not exists rows (id bigint)";
        if connection
            .query(&format!("{create}; insert into rows values ({})", self.next_id))
            .is_ok()
        {
            observer.journal.count("rows acknowledged");
            let mut record = observer.record.lock();
            record.rows.insert(self.next_id);
            record.last_write = Some((sent_at, machine));
            self.connection = Some((machine, connection));
        }
    }
}

/// The IDs of all rows in the database on this machine.
pub fn stored_rows(addr: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
    let rows = Connection::open(addr)?.query("select id from rows")?;
    rows.iter().map(|id| id.parse().map_err(io::Error::other)).collect()
}

impl Connection {
    fn open(addr: Ipv4Addr) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&(addr, DATABASE_PORT).into(), CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        let mut connection = Connection(BufReader::new(stream));
        connection.exchange(b"", STARTUP)?;
        Ok(connection)
    }

    fn query(&mut self, query: &str) -> io::Result<Vec<String>> {
        self.exchange(b"Q", format!("{query}\0").as_bytes())
    }

    /// Sends a message, and returns the rows of one column that come before "ready for query".
    fn exchange(&mut self, kind: &[u8], body: &[u8]) -> io::Result<Vec<String>> {
        let length = body.len() as u32 + 4;
        self.0.get_mut().write_all(&[kind, &length.to_be_bytes(), body].concat())?;
        let mut rows = Vec::new();
        loop {
            let mut header = [0; 5];
            self.0.read_exact(&mut header)?;
            let [kind, length @ ..] = header;
            let mut body = vec![0; u32::from_be_bytes(length).saturating_sub(4) as usize];
            self.0.read_exact(&mut body)?;
            let text = |from| String::from_utf8_lossy(body.get(from..).unwrap_or_default());
            match kind {
                b'Z' => return Ok(rows),
                b'E' => return Err(io::Error::other(text(0).replace('\0', " "))),
                b'D' => rows.push(text(ROW_HEADER_BYTES).into_owned()),
                _ => {}
            }
        }
    }
}
