// Claims a unique name, and uses a lock so that only one process works at a time.
import { Client } from 'kindred-db-client';

const local = ['127.0.0.1:7400', '127.0.0.1:7401', '127.0.0.1:7402'];
const client = new Client(process.argv.length > 2 ? process.argv.slice(2) : local);
await client.ensureBucket('locks', { conflictPolicy: 'LINEARIZABLE' });

// Only one client can claim the name.
for (const person of ['Ann', 'Ben']) {
  const taken = await client.putIfAbsent('locks', 'name/captain', person, { returnCurrent: true });
  if (taken.applied) console.log(`${person} is captain`);
  else if (taken.current?.state === 'found') console.log(`${person} lost to ${taken.current.value.text()}`);
}

// This write fails if another client has written the key since the read.
const read = await client.get('locks', 'name/captain');
const passed = await client.compareAndSet('locks', 'name/captain', { revision: read.revision }, 'Ben');
console.log('transferred:', passed.applied);

// A lock is held until it is released, or expires 10 seconds after its holder dies. To elect a leader, hold a lock indefinitely.
const lock = await client.lock('locks', 'reports', { holder: 'Ann' });
await work(lock.token, lock.signal);
await lock.release();

/** Real work sends the fencing token to the protected resource, which rejects stale tokens. It stops when the lock is lost. */
async function work(token: number, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  console.log('working with a fencing token:', token > 0);
}

client.close();
