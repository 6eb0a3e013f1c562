//! The versions of databases, on which the format of their files depends.

use crate::ImageConfig;

/// The variable in which the official image of a database has its version, the database, and how
/// many numbers of the version its files depend on.
const VERSIONS: [(&str, &str, usize); 10] = [
    ("PG_MAJOR", "PostgreSQL", 1),
    ("MYSQL_VERSION", "MySQL", 2),
    ("MARIADB_VERSION", "MariaDB", 2),
    ("MONGO_MAJOR", "MongoDB", 2),
    ("REDIS_VERSION", "Redis", 1),
    ("VALKEY_VERSION", "Valkey", 1),
    ("CASSANDRA_VERSION", "Cassandra", 1),
    ("COUCHDB_VERSION", "CouchDB", 1),
    ("INFLUXDB_VERSION", "InfluxDB", 1),
    ("RABBITMQ_VERSION", "RabbitMQ", 2),
];

impl ImageConfig {
    /// Such as "PostgreSQL 17"; `None` if this is not the image of a known database.
    pub fn database_version(&self) -> Option<String> {
        major_version(&self.env)
    }
}

fn major_version(env: &[String]) -> Option<String> {
    VERSIONS.iter().find_map(|(variable, database, count)| {
        let value = env.iter().find_map(|entry| entry.strip_prefix(variable)?.strip_prefix('='))?;
        // Debian's versions may begin with an epoch.
        let version = value.split_once(':').map_or(value, |(_, version)| version);
        let numbers = version.split(|c: char| !c.is_ascii_digit()).take(*count);
        Some(format!("{database} {}", Vec::from_iter(numbers).join(".")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_an_image_give_its_major_version() {
        for (entry, expected) in [
            ("PG_MAJOR=17", Some("PostgreSQL 17")),
            ("MARIADB_VERSION=1:11.4.2+maria~ubu2404", Some("MariaDB 11.4")),
            ("MYSQL_VERSION=8.4.3-1.el9", Some("MySQL 8.4")),
            ("REDIS_VERSION=7.2.4", Some("Redis 7")),
            ("PG_MAJOR_OLD=16", None),
            ("NGINX_VERSION=1.27.0", None),
        ] {
            assert_eq!(major_version(&[entry.into()]).as_deref(), expected, "{entry}");
        }
    }
}
