import { Client, lastValue } from 'kindred-db-client';

// Connects to KINDRED_ENDPOINT, or to 127.0.0.1:7400 if that variable isn't set.
const client = Client.fromEnv();
await client.ensureBucket('profiles');

// If two clients write a key at the same time, the resolver decides what a read returns.
const profiles = client.bucket('profiles', { resolver: lastValue });
await profiles.put('ann', { name: 'Ann', city: 'Oslo' }, { ttlMs: 3_600_000 });
console.log(await profiles.get('ann'));

// A counter needs no resolver, because it counts every concurrent addition.
console.log('visits:', await client.counter('default', 'visits/ann').add(1));

client.close();
