//! `Debug` for messages with secrets, which are printed as their length.

use std::fmt;

use crate::{skep, swarmkit};

/// Replaces secret bytes in the output.
struct Redacted(usize);

impl fmt::Debug for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} secret bytes>", self.0)
    }
}

macro_rules! redacted {
    ($($message:path { $($open:ident),* ; $($secret:ident),* })*) => {$(
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message))
                    $(.field(stringify!($open), &self.$open))*
                    $(.field(stringify!($secret), &Redacted(self.$secret.len())))*
                    .finish()
            }
        }
    )*};
}

redacted! {
    swarmkit::SecretSpec { annotations, templating, driver; data }
    swarmkit::RootCa { ca_cert, ca_cert_hash, join_tokens, root_rotation, last_forced_rotation; ca_key }
    swarmkit::RootRotation { ca_cert, cross_signed_ca_cert; ca_key }
    swarmkit::JoinTokens { ; worker, manager }
    swarmkit::EncryptionKey { subsystem, algorithm, lamport_time; key }
    swarmkit::CaConfig { node_cert_expiry, external_cas, signing_ca_cert, force_rotate; signing_ca_key }
    swarmkit::GetUnlockKeyResponse { version; unlock_key }
    swarmkit::IssueNodeCertificateRequest { role, csr, availability; token }
    swarmkit::container_spec::PullOptions { ; registry_auth }
    skep::BackupPart { facts; content }
    skep::DeploymentRequestPart { ; data }
    skep::RegistryCredentials { services; registry_auth }
    skep::StackVariables { stack; values }
    skep::SetVariablesRequest { stack, only_if_new, removed; values }
    skep::HiddenValues { ; variables, files }
    skep::MergeFilesRequest { wanted, forced, is_present, dry_run, path, is_end; data }
    skep::InitResponse { node_id, cluster_id; worker_join_token, manager_join_token, unlock_key }
    skep::JoinRequest { remote_addrs, advertise_addr, availability, data_path_addr; token }
    skep::UnlockRequest { ; unlock_key }
    skep::GetKeysResponse { ; worker_join_token, manager_join_token, unlock_key }
    skep::RestoreBackupRequest { options; content }
    skep::UserAuthority { certificate, hosts; key }
    skep::GetDeviceCodeResponse { url; device_code, user_code }
    skep::IdentityProvider { name, issuer, client_id; client_secret }
    skep::CreateTokenResponse { credential; token }
    skep::CreateCertificateResponse { certificate, credential; key }
    skep::SignInRequest { provider, redirect_uri; id_token, code, code_verifier, device_code }
    skep::SignInResponse { name; token }
    skep::VolumeCommand { action, name, transfer_id, image; registry_auth }
    skep::ResticAccess { key_id; url, password, environment, ssh_key }
    skep::SwarmImage { repository, digest, tags, keepers; token }
    skep::PullBlobRequest { repository, reference, offset; token }
    skep::BlobPiece { plain_bytes, blob; data }
    skep::ResticCommand { host, tags, snapshot_id, task_id; command }
    skep::DrillCommand { backups, files, options; }
    skep::DrillFile { target; data }
    skep::DrillOptions { timeout_seconds; command, load }
    skep::ReadBackupResponse { is_end; data }
    skep::AcmeAccount { directory, email, profile, url; key }
    skep::DnsZone { name, provider, server, key_name; secret }
    skep::AddReceiverRequest { name, format; url }
    skep::NotificationReceiver { name, format; url }
    skep::SiteCertificate { name, issued, renew_at, order_url, failures, error; order_key }
    skep::IssuedCertificate { names, serial, not_after; key }
    skep::SetAcmeAccountRequest { email, directory, profile, binding_id; binding_key }
    skep::ImportCertificateRequest { is_adopted, dry_run; pem }
    skep::ExecOptions { user, working_dir, tty, privileged; command, env }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_secret_shows_only_its_length() {
        let spec = swarmkit::SecretSpec { data: "hunter2".into(), ..Default::default() };
        let text = format!("{:?}", swarmkit::Secret { spec: Some(spec), ..Default::default() });
        assert!(text.contains("<7 secret bytes>"), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}
