//! Keeps `src/generated` in step with the .proto sources. After a change of these, write it anew:
//!
//! ```sh
//! SKEP_WRITE_GENERATED=1 cargo test -p skep-proto --test generated
//! ```
//!
//! The generated code is committed, because the tools that make it take longer to build than the
//! rest of the crate. The roles that stand on each method become a table. A method without roles is
//! an error: nothing is open by omission.

mod services;

use std::{env, error::Error, fmt::Write as _, fs, path::Path};

use prost::Message as _;
use prost_reflect::{DescriptorPool, Value};
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

const SOURCES: &[&str] = &[
    "docker/engine/netextra.proto",
    "docker/engine/plugin.proto",
    "docker/swarmkit/v1/ca.proto",
    "docker/swarmkit/v1/control.proto",
    "docker/swarmkit/v1/dispatcher.proto",
    "docker/swarmkit/v1/health.proto",
    "docker/swarmkit/v1/logbroker.proto",
    "docker/swarmkit/v1/objects.proto",
    "docker/swarmkit/v1/raft.proto",
    "docker/swarmkit/v1/resource.proto",
    "docker/swarmkit/v1/snapshot.proto",
    "docker/swarmkit/v1/specs.proto",
    "docker/swarmkit/v1/types.proto",
    "docker/swarmkit/v1/watch.proto",
    "raftpb/raftpb.proto",
    "skep/v1/audit.proto",
    "skep/v1/backup.proto",
    "skep/v1/containers.proto",
    "skep/v1/daemon.proto",
    "skep/v1/deployments.proto",
    "skep/v1/diagnosis.proto",
    "skep/v1/https.proto",
    "skep/v1/images.proto",
    "skep/v1/lists.proto",
    "skep/v1/maintenance.proto",
    "skep/v1/moves.proto",
    "skep/v1/networks.proto",
    "skep/v1/notifications.proto",
    "skep/v1/overlays.proto",
    "skep/v1/pairing.proto",
    "skep/v1/projects.proto",
    "skep/v1/raft_stream.proto",
    "skep/v1/repository.proto",
    "skep/v1/restic.proto",
    "skep/v1/scheduling.proto",
    "skep/v1/sessions.proto",
    "skep/v1/settings.proto",
    "skep/v1/summaries.proto",
    "skep/v1/swarm_images.proto",
    "skep/v1/usage.proto",
    "skep/v1/users.proto",
    "skep/v1/volumes.proto",
    "skep/v1/workloads.proto",
];

/// What is committed of the result.
const FILES: &[&str] = &[
    "descriptor_set.bin",
    "docker.engine.netextra.rs",
    "docker.engine.rs",
    "docker.swarmkit.v1.rs",
    "methods.rs",
    "raftpb.rs",
    "skep.v1.rs",
];

/// Messages that carry secrets: their `Debug` is written by hand in `redacted.rs`.
const SECRETS: &[&str] = &[
    ".docker.swarmkit.v1.SecretSpec",
    ".docker.swarmkit.v1.RootCA",
    ".docker.swarmkit.v1.RootRotation",
    ".docker.swarmkit.v1.JoinTokens",
    ".docker.swarmkit.v1.EncryptionKey",
    ".docker.swarmkit.v1.CAConfig",
    ".docker.swarmkit.v1.GetUnlockKeyResponse",
    ".docker.swarmkit.v1.IssueNodeCertificateRequest",
    ".docker.swarmkit.v1.ContainerSpec.PullOptions",
    ".skep.v1.BackupPart",
    ".skep.v1.DeploymentRequestPart",
    ".skep.v1.RegistryCredentials",
    ".skep.v1.StackVariables",
    ".skep.v1.SetVariablesRequest",
    ".skep.v1.HiddenValues",
    ".skep.v1.MergeFilesRequest",
    ".skep.v1.InitResponse",
    ".skep.v1.JoinRequest",
    ".skep.v1.UnlockRequest",
    ".skep.v1.GetKeysResponse",
    ".skep.v1.RestoreBackupRequest",
    ".skep.v1.UserAuthority",
    ".skep.v1.GetDeviceCodeResponse",
    ".skep.v1.IdentityProvider",
    ".skep.v1.CreateTokenResponse",
    ".skep.v1.CreateCertificateResponse",
    ".skep.v1.SignInRequest",
    ".skep.v1.SignInResponse",
    ".skep.v1.ExecOptions",
    ".skep.v1.VolumeCommand",
    ".skep.v1.SwarmImage",
    ".skep.v1.PullBlobRequest",
    ".skep.v1.BlobPiece",
    ".skep.v1.ResticAccess",
    ".skep.v1.ResticCommand",
    ".skep.v1.DrillCommand",
    ".skep.v1.DrillFile",
    ".skep.v1.DrillOptions",
    ".skep.v1.ReadBackupResponse",
    ".skep.v1.AcmeAccount",
    ".skep.v1.DnsZone",
    ".skep.v1.AddReceiverRequest",
    ".skep.v1.NotificationReceiver",
    ".skep.v1.SiteCertificate",
    ".skep.v1.IssuedCertificate",
    ".skep.v1.SetAcmeAccountRequest",
    ".skep.v1.ImportCertificateRequest",
];

/// Fields whose message many objects have in common: they hold it shared, see `shared.rs`.
const SHARED: &[(&str, &str, &str)] = &[
    ("Task", "spec", "TaskSpec"),
    ("ServiceSpec", "task", "TaskSpec"),
    ("NetworkAttachment", "network", "Network"),
    ("Service", "endpoint", "Endpoint"),
    ("Task", "endpoint", "Endpoint"),
];
/// The package that stands for shared messages while code is generated.
const SHARED_PACKAGE: &str = "skep.shared";

#[test]
fn the_generated_code_is_that_of_the_sources() {
    let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generated");
    let fresh = tempfile::tempdir().unwrap();
    generate(fresh.path()).unwrap();
    let write = env::var_os("SKEP_WRITE_GENERATED").is_some();
    for name in FILES {
        let text = fs::read(fresh.path().join(name)).unwrap();
        if write {
            fs::write(committed.join(name), text).unwrap();
        } else {
            assert!(
                fs::read(committed.join(name)).ok() == Some(text),
                "src/generated/{name} is out of date: SKEP_WRITE_GENERATED=1 cargo test -p skep-proto --test generated"
            );
        }
    }
}

fn generate(out: &Path) -> Result<(), Box<dyn Error>> {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("proto");
    let descriptors = |with_comments| -> Result<Vec<u8>, Box<dyn Error>> {
        let mut compiler = protox::Compiler::new([&sources])?;
        compiler.include_source_info(with_comments).include_imports(true);
        compiler.open_files(SOURCES)?;
        Ok(compiler.encode_file_descriptor_set())
    };
    let encoded = descriptors(false)?;
    fs::write(out.join("descriptor_set.bin"), &encoded)?;
    fs::write(out.join("methods.rs"), methods_table(&encoded)?)?;

    prost_build::Config::new()
        .service_generator(Box::<services::Generator>::default())
        .bytes(["."])
        .btree_map(["."])
        .skip_debug(SECRETS)
        .extern_path(
            format!(".{SHARED_PACKAGE}.TaskSpec"),
            "crate::interned::Interned<crate::swarmkit::TaskSpec>",
        )
        .extern_path(
            format!(".{SHARED_PACKAGE}.Network"),
            "crate::interned::Interned<crate::swarmkit::Network>",
        )
        .extern_path(
            format!(".{SHARED_PACKAGE}.Endpoint"),
            "crate::interned::Interned<crate::swarmkit::Endpoint>",
        )
        .out_dir(out)
        .compile_fds(with_shared_fields(FileDescriptorSet::decode(&*descriptors(true)?)?)?)?;
    Ok(())
}

/// Gives the shared fields a type of their own, which is mapped to the one that shares. The
/// generator wants to know what is in it, which is what is in the original.
fn with_shared_fields(mut set: FileDescriptorSet) -> Result<FileDescriptorSet, Box<dyn Error>> {
    let package = "docker.swarmkit.v1";
    let mut file = FileDescriptorProto {
        name: Some("skep/shared.proto".to_owned()),
        package: Some(SHARED_PACKAGE.to_owned()),
        syntax: Some("proto3".to_owned()),
        ..Default::default()
    };
    let mut messages: Vec<&mut DescriptorProto> = set
        .file
        .iter_mut()
        .filter(|file| file.package() == package)
        .flat_map(|file| &mut file.message_type)
        .collect();
    for &(message, field, kind) in SHARED {
        let original = format!(".{package}.{kind}");
        let mut fields =
            messages.iter_mut().filter(|m| m.name() == message).flat_map(|m| &mut m.field);
        let field = fields
            .find(|f| f.name() == field && f.type_name() == original)
            .ok_or_else(|| format!("{message}.{field} is not of type {kind}"))?;
        field.type_name = Some(format!(".{SHARED_PACKAGE}.{kind}"));
        if !file.message_type.iter().any(|m| m.name() == kind) {
            let original = messages.iter().find(|m| m.name() == kind);
            file.message_type.push(DescriptorProto::clone(original.ok_or("no such message")?));
        }
    }
    set.file.push(file);
    Ok(set)
}

fn methods_table(encoded: &[u8]) -> Result<String, Box<dyn Error>> {
    let pool = DescriptorPool::decode(encoded)?;
    let option = pool
        .get_extension_by_name("docker.protobuf.plugin.tls_authorization")
        .ok_or("plugin.proto lacks the extension tls_authorization")?;
    let mut rows = Vec::new();
    for method in pool.services().flat_map(|s| s.methods().collect::<Vec<_>>()) {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let options = method.options();
        if !options.has_extension(&option) {
            return Err(format!("{path} has no tls_authorization: say who may call it").into());
        }
        let value = options.get_extension(&option);
        let rule = value.as_message().ok_or("tls_authorization is a message")?;
        let insecure = rule.get_field_by_name("insecure").and_then(|v| v.as_bool()) == Some(true);
        let roles: Vec<String> = rule
            .get_field_by_name("roles")
            .and_then(|v| v.as_list().map(<[Value]>::to_vec))
            .unwrap_or_default()
            .iter()
            .filter_map(|v| v.as_str().map(str::to_owned))
            .collect();
        if insecure != roles.is_empty() {
            return Err(format!("{path} must either name roles or be insecure").into());
        }
        rows.push((
            path,
            method.is_client_streaming(),
            method.is_server_streaming(),
            insecure,
            roles,
        ));
    }
    rows.sort();
    let mut text = String::from("pub static METHODS: &[Method] = &[\n");
    for (path, client_streaming, server_streaming, insecure, roles) in rows {
        let worker = roles.iter().any(|r| r == "swarm-worker");
        let manager = roles.iter().any(|r| r == "swarm-manager");
        if roles.len() != usize::from(worker) + usize::from(manager) {
            return Err(
                format!("{path} names a role that no certificate carries: {roles:?}").into()
            );
        }
        writeln!(
            text,
            "    Method {{ path: {path:?}, client_streaming: {client_streaming}, \
             server_streaming: {server_streaming}, \
             access: Access {{ insecure: {insecure}, worker: {worker}, manager: {manager} }} }},"
        )?;
    }
    text.push_str("];\n");
    Ok(text)
}
