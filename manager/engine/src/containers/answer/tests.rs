//! Calls to an engine that runs the task `web`, and the task `vpn` in a holder.

use skep_objects::task::holder::RUN_MOUNT;
use skep_proto::{codec::SmallBufferCodec, skep::ContainerFrame};
use tokio::sync::watch;
use tonic::{Code, Streaming};

use super::*;
use crate::local_engine::tests::FakeEngine;

/// The IDs of the containers consist of these digits.
const WEB: char = '1';
const HOLDER: char = '2';
const REAL: char = '3';
const NO_TASK: char = '4';

fn id(container: char) -> String {
    container.to_string().repeat(64)
}

fn start_engine(has_real_container: bool) -> FakeEngine {
    FakeEngine::by_uri(move |_, uri| {
        if uri.path() == "/containers/json" {
            return if has_real_container { json!([{ "Id": id(REAL) }]) } else { json!([]) };
        }
        if uri.path() == "/events" {
            return json!({});
        }
        let container = uri.path().trim_start_matches("/containers/").chars().next().unwrap();
        let labels = match container {
            WEB => json!({ TASK_LABEL: "web" }),
            HOLDER | REAL => json!({ TASK_LABEL: "vpn" }),
            _ => json!({}),
        };
        let run =
            (container == HOLDER).then(|| json!([{ "Source": "/run", "Destination": RUN_MOUNT }]));
        let state = json!({ "Running": true });
        json!({ "Id": id(container), "State": state, "Config": { "Labels": labels }, "Mounts": run })
    })
}

fn answerer(fake: &FakeEngine) -> Answerer {
    let (engine, folder) = (fake.engine.clone(), fake.folder.path());
    Answerer {
        images: Arc::new(Images::new(engine.clone(), folder.join("images"))),
        volumes: Arc::new(Volumes::new(
            engine.clone(),
            |_| Box::pin(async { false }),
            folder.into(),
            watch::Sender::default(),
        )),
        proxy: Arc::new(Proxy::new(engine.clone(), folder)),
        machine: Arc::new(Machine::new()),
        stops: Stops::new(engine.clone()),
        access: ContainerAccess::All,
        engine: PairedEngine::new(engine.socket()),
    }
}

#[tokio::test]
async fn a_holder_answers_for_the_streams_of_its_task_and_the_real_container_for_the_rest() {
    for (operation, has_real_container, expected) in [
        (Operation::Logs, true, Ok(HOLDER)),
        (Operation::Attach, true, Ok(HOLDER)),
        (Operation::Resize, true, Ok(HOLDER)),
        (Operation::CreateExec, true, Ok(REAL)),
        (Operation::GetArchive, true, Ok(REAL)),
        (Operation::State, true, Ok(REAL)),
        (Operation::Logs, false, Ok(HOLDER)),
        (Operation::State, false, Ok(HOLDER)),
        (Operation::CreateExec, false, Err(Code::FailedPrecondition)),
    ] {
        let (fake, call) = (start_engine(has_real_container), ContainerCall::new("vpn", operation));

        let reached = answerer(&fake).container(&call, &id(HOLDER)).await;

        assert_eq!(
            reached.map(|container| json!(container.id)).map_err(|status| status.code()),
            expected.map(|container| json!(id(container))),
            "{operation:?} {has_real_container}"
        );
    }
}

#[tokio::test]
async fn a_stop_reaches_only_the_container_of_the_named_task() {
    for (task, container, is_stopped) in [
        ("web", WEB, true),
        ("vpn", HOLDER, true),
        ("vpn", WEB, false),
        ("web", NO_TASK, false),
        ("", NO_TASK, false),
    ] {
        let fake = start_engine(true);
        let command = NodeCommand {
            call: Some(ContainerCall::new(task, Operation::Unspecified)),
            container_id: id(container),
            stop_seconds: Some(10),
            ..Default::default()
        };
        let codec = SmallBufferCodec::<ContainerFrame, ContainerFrame>::default();
        let input = Streaming::new_request(codec, Body::empty(), None, None);
        let (output, _frames) = FrameSender::new(Kind::End(false));

        let served = answerer(&fake).serve(command, &output, input.into()).await;

        let mut stops = fake.requests.lock().clone();
        stops.retain(|path| path.ends_with("/stop"));
        let expected = if is_stopped {
            (Ok(()), vec![format!("/containers/{}/stop", id(container))])
        } else {
            (Err(Code::PermissionDenied), Vec::new())
        };
        assert_eq!((served.map_err(|status| status.code()), stops), expected, "{task} {container}");
    }
}
