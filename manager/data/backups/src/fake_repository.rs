//! The leader's calls to the fake repository.

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use skep_restic::{Prepared, ResticError, Snapshot};

use skep_proto::skep::ResticAccess;
use skep_volumes::{
    Result,
    testing::{FakeRepository, pass},
};

use crate::{Repositories, SwarmState};

type Done<T> = std::result::Result<T, ResticError>;

fn call(repository: &FakeRepository, name: &str) -> Done<()> {
    let fails = repository.content().failing == Some(name);
    if fails { Err(ResticError::Failed(format!("{name} has failed"))) } else { Ok(()) }
}

#[async_trait::async_trait]
impl Repositories for FakeRepository {
    async fn prepare(&self, access: ResticAccess) -> Done<Prepared> {
        // Other requests can run meanwhile.
        tokio::task::yield_now().await;
        let key_id = format!("nodes under {}", access.password);
        let node_access = ResticAccess { password: "of nodes".into(), key_id, ..access.clone() };
        let is_new = self.open()?.snapshots.is_empty();
        Ok(Prepared { id: access.url.clone(), is_new, access, node_access })
    }

    async fn remove_node_keys(&self, _: ResticAccess, current: &str, old: &str) -> Done<()> {
        call(self, "remove keys")?;
        self.open()?.removed_keys.extend((old != current).then(|| old.to_owned()));
        Ok(())
    }

    async fn snapshots(&self, _: ResticAccess) -> Done<Vec<Snapshot>> {
        Ok(self.open()?.snapshots.iter().map(|(snapshot, _)| snapshot.clone()).collect())
    }

    async fn save(
        &self,
        _: ResticAccess,
        host: &str,
        tags: &[String],
        file_name: &str,
        _: Bytes,
    ) -> Done<String> {
        pass(1).await;
        call(self, if file_name.starts_with("receipt") { "receipt" } else { "save" })?;
        Ok(self.open()?.add(host, tags, 0))
    }

    fn read(&self, _: ResticAccess, id: &str, _: &str) -> BoxStream<'static, Done<Bytes>> {
        // Only the snapshots of volumes have writes.
        let is_state = self.content().writes(id) == Some(0);
        stream::iter([self.open().map(|_| if is_state { "state" } else { "files" }.into())]).boxed()
    }

    async fn forget(&self, _: ResticAccess, ids: &[String]) -> Done<()> {
        call(self, "forget")?;
        self.open()?.snapshots.retain(|(snapshot, _)| !ids.contains(&snapshot.id));
        Ok(())
    }

    async fn check(&self, _: ResticAccess, part: Option<(u32, u32)>) -> Done<()> {
        pass(30).await;
        match self.open()?.damaged_part {
            Some(damaged) if part.is_none_or(|(read, _)| read == damaged) => {
                Err(ResticError::Damaged("a pack".into()))
            }
            _ => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl SwarmState for FakeRepository {
    async fn seal(&self, _: &str) -> Result<Bytes> {
        Ok("state".into())
    }

    async fn verify(&self, file: Vec<u8>, _: &str) -> Result<()> {
        assert_eq!(file, b"state");
        Ok(call(self, "verify")?)
    }
}
