//! The leader's calls to the fake repository.

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use skep_restic::{Prepared, ResticError, Snapshot, catalog};

use skep_proto::skep::ResticAccess;
use skep_volumes::{
    Result,
    testing::{FakeRepository, of_worker, pass, worker_of},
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
        let content = self.open()?;
        let (is_new, has_shared_key) = (content.snapshots.is_empty(), content.has_shared_key);
        Ok(Prepared { id: access.url.clone(), is_new, access, has_shared_key })
    }

    async fn remove_shared_keys(&self, _: ResticAccess) -> Done<()> {
        call(self, "remove keys")?;
        self.open()?.has_shared_key = false;
        Ok(())
    }

    async fn of_worker(&self, main: ResticAccess, worker_id: &str) -> Done<ResticAccess> {
        Ok(of_worker(main, worker_id))
    }

    async fn prepare_worker(&self, _: ResticAccess, worker_id: &str) -> Done<bool> {
        Ok(self.open()?.worker_ids.insert(worker_id.to_owned()))
    }

    async fn snapshots(&self, _: ResticAccess, worker_ids: &[String]) -> Done<Vec<Snapshot>> {
        let mut all = Vec::from_iter(self.open()?.snapshots.iter().map(|(one, _)| one.clone()));
        let mut listed = catalog::worker_ids(&all);
        listed.extend(worker_ids.iter().cloned().chain([String::new()]));
        all.retain(|snapshot| listed.contains(&snapshot.worker_id));
        Ok(all)
    }

    async fn copy(&self, from: ResticAccess, to: ResticAccess, id: &str) -> Done<String> {
        call(self, "copy")?;
        let mut content = self.open()?;
        let (original, writes) = content.find(&from, id).ok_or(ResticError::NoSnapshot)?;
        Ok(content.add_to(worker_of(&to), &original.hostname, &original.tags, writes))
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

    fn read(&self, access: ResticAccess, id: &str, _: &str) -> BoxStream<'static, Done<Bytes>> {
        // Only the snapshots of volumes have writes.
        let is_state = self.content().find(&access, id).unwrap().1 == 0;
        stream::iter([self.open().map(|_| if is_state { "state" } else { "files" }.into())]).boxed()
    }

    async fn forget(&self, access: ResticAccess, ids: &[String]) -> Done<()> {
        call(self, "forget")?;
        let is_meant =
            |one: &Snapshot| ids.contains(&one.id) && one.worker_id == worker_of(&access);
        self.open()?.snapshots.retain(|(snapshot, _)| !is_meant(snapshot));
        Ok(())
    }

    async fn check(&self, access: ResticAccess, part: Option<(u32, u32)>) -> Done<()> {
        pass(30).await;
        let content = self.open()?;
        match content.damaged_part.filter(|_| content.damaged_worker_id == worker_of(&access)) {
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
