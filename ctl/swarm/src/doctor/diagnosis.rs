//! Collects the findings: from the daemon if one answers, otherwise from the machine.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    target::Target,
};
use skep_ctl_operations::machine::Machine;
use skep_diagnosis::{Finding, Id, Risk, Severity, title};
use skep_proto::{
    skep::{DaemonState, DiagnoseRequest, DiagnosisManager, GetStatusRequest, GetStatusResponse},
    version,
};
use tonic::{Code, Status};

use super::{daemon_state, unit};

/// The findings, and the reports that they are based on.
#[derive(Debug, Default)]
pub struct Diagnosis {
    /// The findings, the most severe first.
    pub findings: Vec<Finding>,
    /// The managers with their reports.
    pub managers: Vec<DiagnosisManager>,
    /// The daemon's own status, if it answers.
    pub status: Option<GetStatusResponse>,
}

impl Diagnosis {
    /// Diagnoses the target. Never fails: any error that prevents a check becomes a finding.
    pub async fn make(
        target: &Target,
        timeout: Duration,
        machine: &Machine,
        request: DiagnoseRequest,
    ) -> Diagnosis {
        let asked = async {
            let connection = target.open_any_version(timeout).await?;
            let request = connection.request(GetStatusRequest {});
            let status = connection.daemon().get_status(request).await;
            let status = status.map_err(Failure::call("read the state of the daemon"))?;
            Ok::<_, Failure>((connection, status.into_inner()))
        };

        let mut diagnosis = match asked.await {
            Ok((connection, status)) => diagnose_daemon(&connection, status, request).await,
            Err(failure) if target.socket().is_err() => {
                let advice = "Check the address and the token, or run skep doctor on a manager.";
                Diagnosis {
                    findings: vec![
                        Finding::problem(
                            Id::NoDaemon,
                            title!("no daemon answers"),
                            failure.to_string(),
                        )
                        .advice(Risk::None, advice),
                    ],
                    ..Diagnosis::default()
                }
            }
            Err(failure) => without_daemon(&failure, machine).await,
        };

        diagnosis.findings.sort_by_key(|finding| finding.severity);
        diagnosis
    }
}

async fn diagnose_daemon(
    connection: &Connection,
    status: GetStatusResponse,
    request: DiagnoseRequest,
) -> Diagnosis {
    let mut findings: Vec<Finding> = daemon_state::finding(&status).into_iter().collect();
    if let Err(old) = version::check(&status.version) {
        let advice = format!("Use the skep of its release, or {}.", version::upgrade_step());
        let what = format!("the daemon {old}");
        let finding = Finding::problem(Id::UnsupportedVersion, title!("skepd is too old"), what);
        findings.push(finding.advice(Risk::None, advice));
        return Diagnosis { findings, managers: Vec::new(), status: Some(status) };
    }

    let answer = connection.diagnosis().diagnose(connection.request(request)).await;
    let managers = match answer.map(tonic::Response::into_inner) {
        Ok(answer) => {
            findings.extend(answer.findings.into_iter().map(Finding::from));
            answer.managers
        }
        Err(refusal) => {
            findings.push(undiagnosed(&refusal));
            Vec::new()
        }
    };
    // A clone has never had the original's address, and a node outside a swarm needs none.
    if status.lost_address.is_none() && status.state() != DaemonState::Active {
        findings.retain(|finding| finding.id != Id::AddressLost);
    }
    Diagnosis { findings, managers, status: Some(status) }
}

fn undiagnosed(refusal: &Status) -> Finding {
    const ID: Id = Id::Diagnosis;
    if matches!(refusal.code(), Code::PermissionDenied | Code::Unauthenticated) {
        let title = title!("the diagnosis is not permitted");
        return Finding::problem(ID, title, one_line(refusal.message()))
            .advice(Risk::None, "Ask an administrator for that role.");
    }
    let what = format!("the daemon did not finish its diagnosis: {}", one_line(refusal.message()));
    Finding::new(ID, Severity::Unchecked, title!("the diagnosis did not finish"), what)
        .advice(Risk::None, "Try again with a longer --timeout.")
}

async fn without_daemon(failure: &Failure, machine: &Machine) -> Diagnosis {
    let advice = "Start skepd on this machine, or set --socket.";
    let mut findings = vec![
        Finding::problem(Id::NoDaemon, title!("no daemon answers"), failure.to_string())
            .advice(Risk::None, advice),
    ];
    findings.extend(unit::finding());
    findings.extend(machine.findings(None).await);
    Diagnosis { findings, ..Diagnosis::default() }
}
