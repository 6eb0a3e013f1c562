//! Files of certificates that cannot be used.

use skep_listener::tls::certificates;

#[test]
fn an_empty_file_is_reported_as_empty() {
    assert_eq!(certificates("/dev/null".as_ref()).unwrap_err().to_string(), "/dev/null is empty");
}
