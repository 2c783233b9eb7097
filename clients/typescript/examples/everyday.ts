import { Client } from 'kindred-db-client';

using client = Client.fromEnv();
const users = client.bucket<{ name: string }>('default');
await users.put('user/ann', { name: 'Ann' }, { ttlMs: 60_000 });
console.log(await users.get('user/ann'));
console.log(await users.getMany(['user/ben', 'user/ann']));
await users.deletePrefix('user/');
