//! The extended header of an entry: records of the form `LENGTH KEY=VALUE` and a line feed.

use std::{collections::BTreeMap, io, str::FromStr};

use crate::{entry::Attribute, error::invalid};

const ATTRIBUTE_PREFIX: &[u8] = b"SCHILY.xattr.";
const NANOS: i128 = 1_000_000_000;

#[derive(Default)]
pub struct Pax(BTreeMap<Vec<u8>, Vec<u8>>);

impl Pax {
    pub fn decode(mut data: &[u8]) -> io::Result<Pax> {
        let mut pax = Pax::default();
        while !data.is_empty() {
            data = pax.add_record(data).ok_or_else(damaged)?;
        }
        Ok(pax)
    }

    /// Returns the data after the record.
    fn add_record<'d>(&mut self, data: &'d [u8]) -> Option<&'d [u8]> {
        let space = data.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = data.split_at_checked(number(&data[..space]).ok()?)?;
        let mut parts =
            record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
        self.set(parts.next()?, parts.next()?);
        Some(rest)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut data = Vec::new();
        for (key, value) in &self.0 {
            let rest = [b" ", &key[..], b"=", value, b"\n"].concat();
            // The length counts its own digits.
            let with_digits = |length: usize| rest.len() + length.to_string().len();
            data.extend(with_digits(with_digits(rest.len())).to_string().bytes());
            data.extend(&rest);
        }
        data
    }

    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice)
    }

    pub fn set(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.0.insert(key.into(), value.into());
    }

    /// Returns the number in the PAX record with this key, or else `plain`, the value from the
    /// plain header.
    pub fn number_or(&self, key: &str, plain: io::Result<u64>) -> io::Result<u64> {
        self.get(key).map_or(plain, number)
    }

    pub fn set_time(&mut self, seconds: i64, nanos: u32) {
        let time = i128::from(seconds) * NANOS + i128::from(nanos);
        let sign = if time < 0 { "-" } else { "" };
        self.set("mtime", format!("{sign}{}.{:09}", time.abs() / NANOS, time.abs() % NANOS));
    }

    /// Returns the modification time as seconds and nanoseconds.
    pub fn time(&self) -> Option<(i64, u32)> {
        let text = str::from_utf8(self.get("mtime")?).ok()?;
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let time: i128 = format!("{whole}{fraction:0<9.9}").parse().ok()?;
        Some((time.div_euclid(NANOS).try_into().ok()?, time.rem_euclid(NANOS) as u32))
    }

    pub fn set_attribute(&mut self, Attribute { name, value }: &Attribute) {
        let escaped = name.iter().flat_map(|byte| match byte {
            b'%' => b"%25",
            b'=' => b"%3D",
            _ => std::slice::from_ref(byte),
        });
        self.set(Vec::from_iter(ATTRIBUTE_PREFIX.iter().chain(escaped).copied()), &**value);
    }

    pub fn attributes(&self) -> io::Result<Vec<Attribute>> {
        // An ACL as text has the names of another machine's users. One without a mask only repeats
        // the mode.
        for kind in ["access", "default"] {
            let text = String::from_utf8_lossy(
                self.get(&format!("SCHILY.acl.{kind}")).unwrap_or_default(),
            );
            let matters = if kind == "access" { text.contains("mask") } else { !text.is_empty() };
            if matters && self.get(&format!("SCHILY.xattr.system.posix_acl_{kind}")).is_none() {
                return Err(invalid(
                    "the archive has ACLs as text; create it with tar --xattrs in place of --acls",
                ));
            }
        }
        let attributes = self.0.iter().filter_map(|(key, value)| {
            Some(Attribute {
                name: unescaped(key.strip_prefix(ATTRIBUTE_PREFIX)?),
                value: value.clone(),
            })
        });
        Ok(attributes.collect())
    }
}

fn unescaped(mut text: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    loop {
        let (byte, rest) = match text {
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return name,
        };
        name.push(byte);
        text = rest;
    }
}

pub fn number<T: FromStr>(text: &[u8]) -> io::Result<T> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(damaged)
}

pub fn damaged() -> io::Error {
    invalid("the input is not a tar archive, or it is damaged")
}
