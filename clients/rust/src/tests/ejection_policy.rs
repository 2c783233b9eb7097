use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use crate::ejection_policy::{Health, Load, due_for_probe, judge};

#[test]
fn passes_the_shared_cases() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../conformance/ejection-policy.json"
    );
    let cases: Vec<Value> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    for case in cases {
        let names = case["endpoints"].as_str().unwrap().chars();
        let mut all: Vec<Box<Health>> = names.clone().map(|_| Box::default()).collect();
        let mut now = Instant::now();
        let ticks = case["ticks"].as_array().unwrap().iter();
        for tick in ticks.flat_map(|tick| (0..tick["times"].as_u64().unwrap()).map(move |_| tick)) {
            let lists = |field: &str, name| tick[field].as_str().unwrap_or_default().contains(name);
            now += Duration::from_millis(100);
            judge(now, &mut all);
            for (health, name) in all.iter_mut().zip(names.clone()) {
                if lists("calls", name) {
                    health.load = Load::WaitingCall;
                } else if lists("streams", name) {
                    health.load = Load::Stream;
                } else if lists("watches", name) {
                    health.load = Load::Watch;
                }
            }
            let due = due_for_probe(now, &all, false);
            for (index, (health, name)) in all.iter_mut().zip(names.clone()).enumerate() {
                let got = [
                    health.is_ejected,
                    health.is_unresponsive,
                    health.is_down(now),
                    due.contains(&index),
                ];
                let wanted =
                    ["ejected", "unresponsive", "down", "probes"].map(|field| lists(field, name));
                assert_eq!(got, wanted, "{}: {name} at {tick}", case["name"]);
                assert!(tick["busy"].is_null() || health.is_busy == lists("busy", name));
                if lists("successes", name) {
                    health.progress_at = Some(now);
                }
                if due.contains(&index) {
                    health.probe_sent(now);
                }
                if let Some(ms) = tick["roundTripsMs"][name.to_string()].as_u64() {
                    health.probe_ended(now, Some(Duration::from_millis(ms)));
                }
            }
        }
    }
}

#[test]
fn a_window_update_for_a_repeated_probe_is_not_progress() {
    let (mut health, start) = (Health::default(), Instant::now());
    let at = |ms| start + Duration::from_millis(ms);
    health.probe_sent(at(0));
    assert!(health.trusts_window_updates(at(100)));
    health.probe_ended(at(1000), None);
    health.probe_sent(at(1100));
    assert!(!health.trusts_window_updates(at(1200)));
    assert!(health.trusts_window_updates(at(1500)));
}
