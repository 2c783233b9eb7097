//! Stores, updates and reads typed values.

use std::time::Duration;

use kindred_client::{Client, Error, last_value};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Profile {
    name: String,
    theme: String,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env().await?;
    client.ensure_bucket("profiles").await?;
    let profiles = client.bucket::<Profile>("profiles").resolver(last_value);

    let ann = Profile {
        name: "Ann".into(),
        theme: "light".into(),
    };
    let day = Duration::from_secs(86_400);
    profiles.put("user/ann", &ann).ttl(day).await?;

    // The update keeps the key's expiration.
    let darken = |profile: Option<Profile>| Profile {
        theme: "dark".into(),
        ..profile.unwrap_or_default()
    };
    profiles.update("user/ann", darken).await?;

    println!("{:?}", profiles.get_many(["user/ann", "user/ben"]).await?);
    println!("deleted {}", profiles.delete_prefix("user/").await?);
    Ok(())
}
