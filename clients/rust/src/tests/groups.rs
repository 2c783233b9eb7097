use bytes::Bytes;

use crate::request::{key, key_range, own_name};
use crate::{Placement, proto};

#[test]
fn text_after_the_first_slash_is_the_group() {
    let grouped = |bucket: &str, group: &'static str| proto::Key {
        bucket: bucket.to_owned(),
        key: Bytes::new(),
        group: Some(group.into()),
        group_key: Some("k".into()),
    };
    assert_eq!(key("b/visits/ann", "k"), grouped("b", "visits/ann"));
    assert_eq!(key("/g", "k"), grouped("", "g"));
    // The server rejects the second name.
    for name in ["b", "b/"] {
        let plain = key(name, "k");
        assert_eq!((plain.bucket.as_str(), plain.group), (name, None));
        assert_eq!(plain.key, "k");
        let range = key_range(name.to_owned());
        assert_eq!((range.bucket.as_str(), range.group), (name, None));
    }
    assert_eq!(key_range("b/g".to_owned()).group, Some("g".into()));
    assert_eq!(own_name(Some(key("b/g", "k"))), "k");
    assert_eq!(own_name(Some(key("b", "k"))), "k");
}

#[test]
fn keys_in_a_group_share_a_token() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../test/golden/key-tokens.json"
    );
    let golden: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let groups = golden["groups"].as_array().unwrap();
    assert!(groups.len() > 10);
    for vector in groups {
        let text = |field: &str| vector[field].as_str().unwrap();
        let place = format!("{}/{}", text("bucket"), text("group"));
        for key in [b"a", b"b"] {
            let token = Placement::token(&place, key);
            assert_eq!(format!("{token:016x}"), text("token"));
        }
    }
}
