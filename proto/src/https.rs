//! The words for the states of services' certificates.

use crate::skep::{
    CertificateSource as Source, CertificateSummary, certificate_summary::Status,
    site_failure::Fault,
};

impl Status {
    /// Returns the name of this status in lists.
    pub fn word(self) -> &'static str {
        match self {
            Status::Pending => "pending",
            Status::Valid => "valid",
            Status::Renewing => "renewing",
            Status::Expiring => "expiring",
            Status::Expired => "expired",
            Status::Failed => "failed",
            Status::Unused => "unused",
        }
    }
}

impl Source {
    /// Returns the name of this source in lists.
    pub fn word(self) -> &'static str {
        match self {
            Source::Ordered => "ordered",
            Source::Adopted => "adopted",
            Source::Uploaded => "uploaded",
        }
    }
}

impl CertificateSummary {
    /// Joins the problems of the certificate and of the route into one line.
    pub fn problem_text(&self) -> String {
        [&self.problems[..], &self.route_problems].concat().join("; ")
    }

    /// Describes the state of the host name's certificate in a sentence.
    pub fn sentence(&self) -> String {
        let state = format!("the certificate of {} is {}", self.name, self.status().word());
        let state = match self.status() {
            Status::Failed => format!("{} has no certificate", self.name),
            _ => state,
        };
        match self.problem_text().as_str() {
            "" => state,
            text if self.problems.is_empty() || self.status() == Status::Valid => {
                format!("{state}, but {text}")
            }
            text => format!("{state}: {text}"),
        }
    }
}

impl Fault {
    /// Whether the site answers, but with a certificate that browsers refuse.
    pub fn is_of_certificate(self) -> bool {
        !matches!(self, Fault::NoAnswer | Fault::Status)
    }
}
