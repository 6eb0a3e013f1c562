//! Skep's two nftables tables for encrypted networks. firewalld and ufw leave both alone.
//!
//! The persistent table sets the engine's mark, and stays while the daemon is stopped. It drops
//! nothing, because a plain network may get one of its VXLAN IDs meanwhile.
//!
//! The owned table also drops what is not encrypted. It belongs to an `nft` process of the daemon,
//! so the kernel protects it even from `nft flush ruleset`, and removes it when the daemon ends.

use std::{process::Stdio, time::Duration};

use anyhow::{Context as _, ensure};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    time::timeout,
};
use tracing::warn;

use super::Traffic;
use crate::nftables;

const PERSISTENT: &str = "skep-encryption";
const OWNED: &str = "skep-encryption-owned";
/// The mark that the engine's IPsec policies select.
const MARK: u32 = 0x00d0_c4e3;
/// The VXLAN ID, as 24 bits at an offset from the start of the UDP header.
const VXLAN_ID: &str = "@th,96,24";
/// After the chains of other programs, so that none of them replaces the mark.
const MARK_PRIORITY: u32 = 1000;
/// A command that prints one line, which tells that `nft` has finished the command before it.
const ECHO: &str = "describe meta mark";
const OWNER_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of both tables.
#[derive(Default)]
pub struct Tables {
    /// The traffic of the persistent table, and how `nft` has listed it after the change.
    persistent: Option<(Traffic, String)>,
    /// The traffic for which the owned table was last changed, also if that has failed.
    owned: Traffic,
    owner: Option<Owner>,
    /// Whether the persistent table is known not to exist. An earlier run may have left it.
    is_removed: bool,
}

impl Tables {
    /// Creates the tables, or repairs them. The owned one needs Linux 5.12, so it may be missing.
    pub async fn install(&mut self, traffic: &Traffic) -> anyhow::Result<()> {
        self.is_removed = false;
        let listed = list(PERSISTENT).await.unwrap_or_default();
        if self.persistent != Some((traffic.clone(), listed)) {
            nftables::apply(&replacement(PERSISTENT, "", &marking(traffic))).await?;
            self.persistent = Some((traffic.clone(), list(PERSISTENT).await?));
        }

        let has_ended = self.owner.take_if(Owner::has_ended).is_some();
        let is_new = std::mem::replace(&mut self.owned, traffic.clone()) != *traffic;
        if (is_new || self.owner.is_none())
            && let Err(error) = self.install_owned().await
            && (is_new || has_ended)
        {
            let error = format!("{error:#}");
            warn!(%error, "encrypted networks are not protected against `nft flush ruleset`");
        }
        Ok(())
    }

    async fn install_owned(&mut self) -> anyhow::Result<()> {
        let chains = marking(&self.owned) + &filtering(&self.owned);
        let mut owner = self.owner.take().map_or_else(Owner::start, Ok)?;
        let script = replacement(OWNED, "flags owner;", &chains);
        timeout(OWNER_TIMEOUT, owner.run(&script)).await.context("nft does not answer")??;

        let ids = list(OWNED).await?.matches(" drop").count() / 2;
        ensure!(ids == self.owned.ids.len(), "nft has not changed the table {OWNED}");
        self.owner = Some(owner);
        Ok(())
    }

    /// Removes the tables. Runs no program if that is already done.
    pub async fn remove(&mut self) {
        let was_removed = self.is_removed;
        *self = Tables { is_removed: true, ..Tables::default() };
        if !was_removed
            && list(PERSISTENT).await.is_ok()
            && let Err(error) = nftables::apply(&format!("delete table inet {PERSISTENT}")).await
        {
            warn!(%error, "cannot remove the nftables table {PERSISTENT}");
        }
    }
}

async fn list(table: &str) -> Result<String, nftables::Error> {
    nftables::list(&["table", "inet", table]).await
}

/// Returns one line that replaces the table in one transaction, whether or not it exists.
fn replacement(name: &str, flags: &str, chains: &str) -> String {
    let table = format!("table inet {name}");
    format!("{table} {{ {flags} }}; delete {table}; {table} {{ {flags} {chains} }}\n")
}

/// Returns a rule with this ending for each VXLAN ID.
fn rules(traffic: &Traffic, ending: &str) -> String {
    let rule = |id| format!("udp dport {} {VXLAN_ID} {id} {ending}; ", traffic.port);
    traffic.ids.iter().map(rule).collect::<Vec<_>>().concat()
}

/// Packets of the machine's own processes have a user, and get no mark. Otherwise any user could
/// send packets into an encrypted network.
fn marking(traffic: &Traffic) -> String {
    format!(
        "chain encrypt {{ type route hook output priority {MARK_PRIORITY}; \
         meta skuid >= 0 accept; {} }}; ",
        rules(traffic, &format!("meta mark set {MARK}"))
    )
}

fn filtering(traffic: &Traffic) -> String {
    format!(
        "chain outgoing {{ type filter hook output priority {}; {} }}; \
         chain incoming {{ type filter hook input priority 0; {} }}; ",
        MARK_PRIORITY + 1,
        rules(traffic, "rt ipsec missing drop"),
        rules(traffic, "meta secpath missing drop")
    )
}

/// The `nft` process that owns a table. It ends when its input is closed, also if the daemon is
/// killed.
struct Owner {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Owner {
    fn start() -> anyhow::Result<Owner> {
        let mut command = Command::new("nft");
        // With this home folder, it keeps no history of commands.
        command.arg("--interactive").env("HOME", "/dev/null").kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().context("cannot run nft")?;
        let output = BufReader::new(process.stdout.take().context("nft has no output")?).lines();
        Ok(Owner { process, output })
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Returns when the line has been run, whatever its result.
    async fn run(&mut self, line: &str) -> anyhow::Result<()> {
        let input = self.process.stdin.as_mut().context("nft has no input")?;
        input.write_all(format!("{line}{ECHO}\n").as_bytes()).await?;
        // Some builds of `nft` also print their input.
        while !self.output.next_line().await?.context("nft has ended")?.contains("datatype") {}
        Ok(())
    }
}
