//! A volume with an unreadable record still exists.

use super::*;

#[tokio::test]
async fn the_volumes_of_unreadable_records_are_listed() {
    let case = Case::new("", "damaged-pin:Data@a damaged-copy:logs@b").await;
    let keys = Vec::from_iter(existing::keys(&case.store.view()));
    assert_eq!(keys, [["Data", "a"], ["logs", "b"]]);
}

#[tokio::test]
async fn no_other_copy_is_chosen_in_place_of_an_unreadable_pin() {
    for (records, expected) in
        [("copy@b", Some("b")), ("pin@a copy@b", Some("a")), ("damaged-pin@a copy@b", None)]
    {
        let case = Case::new("", records).await;
        let hosts = existing::hosts(&case.store.view(), "data", |_| true);
        assert_eq!(hosts.as_ref().ok().map(|hosts| hosts[0].id.as_str()), expected, "{records}");
    }
}
