//! Two people add items to a shared shopping cart at the same time, and neither item is lost.
//!
//! A union brings back an item that was removed concurrently. If items can be removed, use `Client::set` instead.

use std::collections::BTreeSet;

use kindred_client::{Client, GetResult, Value, union};

const LOCAL: &str = "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402";

#[tokio::main]
async fn main() -> Result<(), kindred_client::Error> {
    let nodes = std::env::var("KINDRED_ENDPOINTS").unwrap_or_else(|_| LOCAL.to_owned());
    let client = Client::builder(nodes.split(','))
        .resolver("default", union(items, cart))
        .connect()
        .await?;

    // Ann and Ben both start from the cart with milk, so their writes are concurrent.
    let milk = client.put("default", "cart", "milk").await?;
    for racing in ["milk\neggs", "milk\nbread"] {
        client
            .put("default", "cart", racing)
            .context(&milk.context)
            .await?;
    }
    match client.get("default", "cart").await? {
        GetResult::Found(found) => println!("one value: {:?}", found.value.data),
        GetResult::Conflict(conflict) => println!("{} versions raced", conflict.versions.len()),
        GetResult::Absent(_) => println!("the cart is empty"),
    }

    // The update receives the union of both siblings, and its result replaces them.
    let updated = client
        .update("default", "cart", |current| {
            let mut all = current.map(items).unwrap_or_default();
            all.insert("butter".to_owned());
            cart(all)
        })
        .await?;
    let all = updated.value.as_ref().map(items).unwrap_or_default();
    println!("in the cart: {}", Vec::from_iter(all).join(", "));
    Ok(())
}

/// Parses a cart, which has one item per line.
fn items(cart: &Value) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(&cart.data);
    text.lines().map(str::to_owned).collect()
}

fn cart(items: BTreeSet<String>) -> Value {
    Vec::from_iter(items).join("\n").into()
}
