//! The validated arguments of `skep swarm join`.

use skep_ca::JoinToken;
use skep_input::InvalidValue;

/// The largest number of manager addresses that a join accepts.
const REMOTES_MAX: usize = 64;

/// The managers to join, and the parsed join token.
#[derive(Clone, Debug)]
pub struct JoinPlan {
    /// `host:port` of managers, tried in order.
    pub remotes: Vec<String>,
    /// The join token.
    pub token: JoinToken,
}

impl JoinPlan {
    /// Parses the token and builds the plan. Fails if there are no addresses or more than
    /// `REMOTES_MAX`, if the token is malformed, or if it belongs to a FIPS swarm, which `skepd`
    /// cannot join.
    pub fn new(remotes: Vec<String>, token: &str) -> Result<JoinPlan, InvalidValue> {
        if remotes.is_empty() || remotes.len() > REMOTES_MAX {
            return Err(InvalidValue::new(format!(
                "a join needs the addresses of 1 to {REMOTES_MAX} managers"
            )));
        }
        let token = token
            .trim()
            .parse::<JoinToken>()
            .map_err(|error| InvalidValue::new(error.to_string()))?;
        if token.requires_fips() {
            return Err(InvalidValue::new(
                "this is the token of a FIPS swarm, which skepd cannot join",
            ));
        }
        Ok(JoinPlan { remotes, token })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_needs_a_valid_token_and_an_address() {
        let error = |remotes| JoinPlan::new(remotes, "SWMTKN-1-x").unwrap_err().to_string();
        assert!(error(vec!["h:1".into()]).contains("token"));
        assert!(error(vec![]).contains("addresses"));
    }

    #[test]
    fn a_fips_swarm_cannot_be_joined() {
        let plan = |prefix| {
            let token = format!("{prefix}-{}-{}", "0".repeat(50), "a".repeat(25));
            JoinPlan::new(vec!["h:1".into()], &token)
        };

        assert!(plan("SWMTKN-1").is_ok() && plan("SWMTKN-2-0").is_ok());
        assert!(plan("SWMTKN-2-1").unwrap_err().to_string().contains("FIPS"));
    }
}
