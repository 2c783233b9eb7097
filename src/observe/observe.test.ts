import { request } from 'node:http';
import { createServer } from 'node:net';
import { Registry } from 'prom-client';
import { afterEach, expect, test } from 'vitest';
import { type HttpPort, type Readiness, startHttp } from './http.ts';
import { MetricSet } from './instruments.ts';
import { createLogger, silentLogger } from './log.ts';
import { Metrics } from './metrics.ts';

const open: HttpPort[] = [];
afterEach(async () => {
  for (const port of open.splice(0)) await port.close();
});

async function http(
  readiness: (check?: string) => Readiness,
  metrics = new Metrics({ processMetrics: false }),
): Promise<number> {
  const port = await startHttp({ metrics, readiness }, { host: '127.0.0.1', port: 0 });
  open.push(port);
  return port.port;
}

const ready = (): Readiness => ({ kind: 'ready' });

test('counts and times requests by label', async () => {
  const metrics = new Metrics({ processMetrics: false });
  metrics.requestEnded('Get', 'default', 'QUORUM', 'OK', '', 0.001);
  metrics.requestEnded('Get', 'default', 'QUORUM', 'OK', '', 0.5);
  metrics.requestEnded('Get', 'default', 'QUORUM', 'UNAVAILABLE', 'NOT_ENOUGH_REPLICAS', 20);
  metrics.requestRejected('Put', 'RESOURCE_EXHAUSTED', 'NODE_OVERLOADED');
  const text = await metrics.text();
  expect(text).toContain(
    'kindred_requests_total{method="Get",bucket="default",level="QUORUM",code="OK",reason=""} 2\n',
  );
  expect(text).toContain(
    'kindred_requests_total{method="Get",bucket="default",level="QUORUM",code="UNAVAILABLE",reason="NOT_ENOUGH_REPLICAS"} 1\n',
  );
  const labels = 'method="Get",bucket="default",level="QUORUM"';
  expect(text).toContain(`kindred_request_seconds_bucket{${labels},le="0.0005"} 0\n`);
  expect(text).toContain(`kindred_request_seconds_bucket{${labels},le="0.001"} 1\n`);
  expect(text).toContain(`kindred_request_seconds_bucket{${labels},le="10"} 2\n`);
  expect(text).toContain(`kindred_request_seconds_bucket{${labels},le="+Inf"} 3\n`);
  expect(text).toContain(`kindred_request_seconds_count{${labels}} 3\n`);
  expect(text).toContain(`kindred_request_seconds_sum{${labels}} 20.501\n`);
  expect(text).toContain(
    'kindred_requests_total{method="Put",bucket="",level="",code="RESOURCE_EXHAUSTED",reason="NODE_OVERLOADED"} 1\n',
  );
  expect(text).toContain('kindred_shed_total{reason="NODE_OVERLOADED"} 1\n');
});

test('reads gauges at scrape time', async () => {
  const metrics = new Metrics({ processMetrics: false });
  let pending = 1;
  metrics.hintsPending.readWith(() => [['n2', pending]]);
  metrics.clusterHealthy.readWith(() => 1);
  expect(await metrics.text()).toContain('kindred_hints_pending{target="n2"} 1\n');
  pending = 7;
  const text = await metrics.text();
  expect(text).toContain('kindred_hints_pending{target="n2"} 7\n');
  expect(text).toContain('kindred_cluster_healthy 1\n');
  expect(text).not.toMatch(/^kindred_node_state/m);
});

test('two nodes in one process have separate metrics', async () => {
  const [one, two] = [new Metrics({ processMetrics: false }), new Metrics({ processMetrics: false })];
  one.readRepairs.add();
  expect(await one.text()).toContain('kindred_read_repairs_total 1\n');
  expect(await two.text()).toContain('kindred_read_repairs_total 0\n');
});

test('process metrics include the event-loop delay', async () => {
  const text = await new Metrics({ processMetrics: true }).text();
  expect(text).toContain('nodejs_eventloop_lag_p99_seconds');
  expect(text).toContain('process_resident_memory_bytes');
});

class TestMetrics extends MetricSet {
  readonly pairs = this.counter('c', 'help', 'a', 'b');
  readonly sizes = this.histogram('h', 'help', [1, 2]);
}

test('series beyond the limit share one label set', async () => {
  const family = new TestMetrics(new Registry()).pairs;
  for (let index = 1; index <= 7002; index++) family.with(String(index), 'q').add();
  expect([...family.texts()].slice(-2)).toEqual(['\nc{a="7000",b="q"} 1', '\nc{a="other",b="other"} 2']);
});

test('errors keep their code when the buckets have used up the series, and deleted buckets make room', async () => {
  const metrics = new Metrics({ processMetrics: false });
  for (let bucket = 0; bucket < 5000; bucket++) metrics.requestEnded('Get', `b${bucket}`, 'ONE', 'OK', '', 1);
  const fail = () => metrics.requestEnded('Put', 'carts', 'ALL', 'UNAVAILABLE', 'NOT_ENOUGH_REPLICAS', 1);
  const failures = (bucket: string) =>
    `kindred_requests_total{method="Put",bucket="${bucket}",level="ALL",code="UNAVAILABLE",reason="NOT_ENOUGH_REPLICAS"} 1\n`;
  fail();
  metrics.keepBuckets(new Set(['b1', 'carts']));
  fail();
  const text = await metrics.text();
  expect(text).toContain(failures('other'));
  expect(text).toContain(failures('carts'));
  expect(new Set(text.match(/(?<=bucket=")\w+/g))).toEqual(new Set(['b1', 'other', 'carts']));
});

test('histogram bounds are inclusive', async () => {
  const family = new TestMetrics(new Registry()).sizes;
  for (const value of [1, 2, 3]) family.with().observe(value);
  const lines = ['h_bucket{le="1"} 1', 'h_bucket{le="2"} 2', 'h_bucket{le="+Inf"} 3', 'h_sum 6', 'h_count 3'];
  expect([...family.texts()]).toEqual(['# HELP h help\n# TYPE h histogram', `\n${lines.join('\n')}`]);
});

test('labels are escaped', () => {
  const family = new TestMetrics(new Registry()).pairs;
  family.with('quote " backslash \\ line\nend', 'q').add();
  expect([...family.texts()].slice(1)).toEqual(['\nc{a="quote \\" backslash \\\\ line\\nend",b="q"} 1']);
});

test('a large scrape yields to the event loop', async () => {
  const metrics = new Metrics({ processMetrics: false });
  for (let bucket = 0; bucket < 300; bucket++) metrics.requestEnded('Get', `b${bucket}`, 'ONE', 'OK', '', 1);
  let pauses = 0;
  const text = await metrics.text(async () => {
    pauses++;
    // The scrape may or may not include concurrent updates, but each histogram stays consistent.
    metrics.requestEnded('Get', 'b299', 'ONE', 'OK', '', 1);
  });
  // Each chunk is 64 KiB plus the rest of a series.
  expect(pauses).toBe(Math.floor(text.length / (64 * 1024 + 1_700)));
  const labels = 'method="Get",bucket="b299",level="ONE"';
  const count = new RegExp(`^kindred_request_seconds_count{${labels}} (\\d+)$`, 'm').exec(text)?.[1];
  expect(Number(count)).toBeGreaterThan(1);
  expect(text).toContain(`kindred_request_seconds_bucket{${labels},le="+Inf"} ${count}\n`);
  expect(text).toContain(`kindred_request_seconds_sum{${labels}} ${count}\n`);
});

test.each([
  ['/readyz', 200],
  ['/readyz?verbose', 200],
  ['/readyz?strict', 503],
  ['/readyz?synced', 503],
  ['/readyz?verbose&strict=1', 503],
])('%s returns %i if only the stricter checks fail', async (path, status) => {
  const port = await http((check) => (check ? { kind: 'unready', reason: 'no quorum' } : ready()));
  expect((await fetch(`http://127.0.0.1:${port}${path}`)).status).toBe(status);
});

test('the HTTP port serves only metrics, liveness and readiness', async () => {
  let state: Readiness = { kind: 'unready', reason: 'storage is being opened' };
  const port = await http(() => state);
  const get = (path: string, method = 'GET') => fetch(`http://127.0.0.1:${port}${path}`, { method });

  const metrics = await get('/metrics');
  expect(metrics.status).toBe(200);
  expect(metrics.headers.get('content-type')).toBe('text/plain; version=0.0.4; charset=utf-8');
  expect(await metrics.text()).toContain('# TYPE kindred_requests_total counter');

  expect(await (await get('/healthz')).text()).toBe('alive\n');
  const unready = await get('/readyz?x=1');
  expect([unready.status, await unready.text()]).toEqual([503, 'not ready: storage is being opened\n']);
  state = { kind: 'ready' };
  expect((await get('/readyz')).status).toBe(200);

  const head = await get('/metrics', 'HEAD');
  expect([head.status, await head.text()]).toEqual([200, '']);
  expect((await get('/nothing')).status).toBe(404);
  expect((await get('/../etc/passwd')).status).toBe(404);
  const post = await get('/metrics', 'POST');
  expect([post.status, post.headers.get('allow')]).toEqual([405, 'GET, HEAD']);
});

test('a failed scrape returns 500, and the next one succeeds', async () => {
  let fail = true;
  const metrics = { text: () => (fail ? Promise.reject(new Error('gauge broke')) : Promise.resolve('ok\n')) };
  const port = await startHttp({ metrics, readiness: ready }, { host: '127.0.0.1', port: 0 });
  open.push(port);
  const first = await fetch(`http://127.0.0.1:${port.port}/metrics`);
  expect([first.status, await first.text()]).toEqual([500, 'gauge broke\n']);
  fail = false;
  expect((await fetch(`http://127.0.0.1:${port.port}/metrics`)).status).toBe(200);
});

test('limits the header size', async () => {
  const port = await http(ready);
  const status = await new Promise((resolve, reject) => {
    request(
      { port, host: '127.0.0.1', path: '/healthz', headers: { 'X-Long': 'x'.repeat(9000) } },
      (response) => {
        response.resume();
        resolve(response.statusCode);
      },
    )
      .on('error', reject)
      .end();
  });
  expect(status).toBe(431);
});

test('rejects with the error code if the port is in use', async () => {
  const holder = createServer();
  await new Promise<void>((resolve) => holder.listen(0, '127.0.0.1', resolve));
  const { port } = holder.address() as { port: number };
  try {
    await expect(
      startHttp(
        { metrics: new Metrics({ processMetrics: false }), readiness: ready },
        { host: '127.0.0.1', port },
      ),
    ).rejects.toMatchObject({ code: 'EADDRINUSE' });
  } finally {
    await new Promise((resolve) => holder.close(resolve));
  }
});

test('JSON lines include the node, the level name and the cause of an error', () => {
  const lines: string[] = [];
  const log = createLogger(
    { level: 'info', format: 'json' },
    { node: 'n1', target: { write: (line) => lines.push(line) } },
  );
  log.debug('not shown');
  log.error({ error: new Error('outer', { cause: new Error('inner') }), peer: 'n2' }, 'link broke');
  expect(lines).toHaveLength(1);
  expect(JSON.parse(lines[0] as string)).toMatchObject({
    level: 'error',
    node: 'n1',
    peer: 'n2',
    msg: 'link broke',
    error: { message: 'outer', cause: { message: 'inner' } },
  });
});

test('pretty lines are one line with the node and the fields', () => {
  const lines: string[] = [];
  const log = createLogger(
    { level: 'info', format: 'pretty' },
    { node: 'n1', target: { write: (line) => lines.push(line) } },
  );
  log.warn({ peer: 'n2' }, 'peer is silent');
  expect(lines.join('')).toMatch(/^\[\d\d:\d\d:\d\d\.\d{3}\] WARN: n1: peer is silent \{"peer":"n2"\}\n$/);
  silentLogger().fatal('not logged');
});

test('a reader can return its labeled values as pairs or as an object', async () => {
  const metrics = new Metrics({ processMetrics: false });
  metrics.hintsPending.readWith(() => new Map([['n2', 3]]));
  metrics.cluster.gossipBytes.readWith(() => ({ sent: 1, received: 2 }));
  const lines = (await metrics.text()).split('\n');
  expect(lines).toContain('kindred_hints_pending{target="n2"} 3');
  expect(lines).toContain('kindred_gossip_bytes_total{direction="sent"} 1');
  expect(lines).toContain('kindred_gossip_bytes_total{direction="received"} 2');
});
