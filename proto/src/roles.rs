//! The roles of users, the permissions that each has, and the states of a sign-in.

use std::{fmt, str::FromStr};

use crate::skep::{GetIdentityResponse, Grant, Role, SignInRequest};

/// The permission that a call needs. A role that has one also has those before it, except for
/// `Exec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// List services, tasks, networks and nodes, without environment and arguments.
    Discover,
    /// Also see secrets and configs without their data, histories, explanations and findings.
    View,
    /// Read the logs of tasks.
    Logs,
    /// Run commands in containers, copy their files, and connect to their ports. Operators and
    /// deployers lack it.
    Exec,
    /// Scale, restart, promote, run and roll back.
    Operate,
    /// Create, change and remove the objects of a stack, and read their specs whole.
    Deploy,
    /// Do everything, including all that the other permissions allow.
    Administer,
}

impl Permission {
    /// All of them, the weakest first.
    pub const ALL: [Permission; 7] = [
        Permission::Discover,
        Permission::View,
        Permission::Logs,
        Permission::Exec,
        Permission::Operate,
        Permission::Deploy,
        Permission::Administer,
    ];

    /// Returns the weakest role that has this permission.
    pub fn role(self) -> Role {
        match self {
            Permission::Discover => Role::Discovery,
            Permission::View => Role::Viewer,
            Permission::Logs => Role::LogReader,
            Permission::Exec => Role::Debugger,
            Permission::Operate => Role::Operator,
            Permission::Deploy => Role::Deployer,
            Permission::Administer => Role::Admin,
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Permission::Discover => "discover",
            Permission::View => "view",
            Permission::Logs => "logs",
            Permission::Exec => "exec",
            Permission::Operate => "operate",
            Permission::Deploy => "deploy",
            Permission::Administer => "administer",
        })
    }
}

impl Role {
    /// Returns the role's strongest permission, or `None` for a role of a later version.
    pub fn permission(self) -> Option<Permission> {
        Permission::ALL.into_iter().find(|permission| permission.role() == self)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Unspecified => "unknown",
            Role::Discovery => "discovery",
            Role::Viewer => "viewer",
            Role::LogReader => "log-reader",
            Role::Debugger => "debugger",
            Role::Operator => "operator",
            Role::Deployer => "deployer",
            Role::Admin => "admin",
        })
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Role, String> {
        let roles = Permission::ALL.map(Permission::role);
        let found =
            roles.into_iter().find(|role| role.to_string().eq_ignore_ascii_case(text.trim()));
        found.ok_or_else(|| {
            format!("write one of {}", roles.map(|role| role.to_string()).join(", "))
        })
    }
}

impl Grant {
    /// A role in one stack, or with an empty name in all.
    pub fn new(role: Role, stack: &str) -> Grant {
        Grant { role: role.into(), stack: stack.to_owned() }
    }

    /// Returns whether the grant's role has the permission. A permission includes the lower ones,
    /// except that only `Administer` includes `Exec`.
    pub fn has(&self, permission: Permission) -> bool {
        self.role().permission().is_some_and(|granted| match permission {
            Permission::Exec => matches!(granted, Permission::Exec | Permission::Administer),
            _ => granted >= permission,
        })
    }

    /// Whether it gives the permission on the objects of a stack, or on those of none.
    pub fn gives(&self, permission: Permission, stack: Option<&str>) -> bool {
        self.has(permission) && (self.stack.is_empty() || Some(self.stack.as_str()) == stack)
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stack.as_str() {
            "" => write!(f, "{}", self.role()),
            stack => write!(f, "{} of {stack}", self.role()),
        }
    }
}

impl GetIdentityResponse {
    /// Whether the user has the permission on the objects of a stack, or on those of none.
    pub fn may(&self, permission: Permission, stack: Option<&str>) -> bool {
        self.grants.iter().any(|grant| grant.gives(permission, stack))
    }
}

impl SignInRequest {
    /// The error for a device code with which nobody has signed in yet.
    pub const PENDING: &str = "authorization_pending";
    /// The error for a client that polls too often.
    pub const SLOW_DOWN: &str = "slow_down";
}
