/** A randomized model of one linearizable key. `README.md` describes the faults, the checks and the assumptions. */

import { serveCall } from './acceptor.ts';
import { Clients, serveClient } from './clients.ts';
import type { ConsensusBug } from './consensus-bugs.ts';
import { corruptRecord, crash } from './faults.ts';
import { History } from './history.ts';
import { nextLayout, requestNewReplicas } from './layouts.ts';
import { takeRound } from './leader.ts';
import type { LineageViolation } from './lineage.ts';
import { anyAcceptor, collect, handOver, mend, repair, repairAll, report } from './maintenance.ts';
import { endWait, receiveResponse } from './waits.ts';
import { type Counts, type JointReadCounts, type Node, type Trace, World } from './world.ts';

const steps = 1_500;
const messagesPerStep = 4;

export interface ConsensusRun {
  readonly violation: 'not linearizable' | 'revision given twice' | LineageViolation | undefined;
  /** Lets tests verify that the runs had enough activity. */
  readonly counts: Counts;
}

export interface JointReadRun extends ConsensusRun {
  readonly jointReads: JointReadCounts;
}

export function runConsensusModel(seed: number, bug?: ConsensusBug, trace?: Trace): ConsensusRun {
  return run(new World(seed, bug, trace, false));
}

/** Like `runConsensusModel`, but every read tries a joint read first. */
export function runJointReadModel(seed: number, bug?: ConsensusBug, trace?: Trace): JointReadRun {
  const world = new World(seed, bug, trace, true);
  return { ...run(world), jointReads: world.jointReads };
}

function run(world: World): ConsensusRun {
  const history = new History();
  const clients = new Clients(world, history);
  for (; world.step < steps && !clients.areDone; world.step++) {
    clients.beginSome();
    world.changeCut();
    const node = world.random.pick(world.nodes);
    if (!node.isUp) node.isUp = world.chance(0.15);
    else if (world.chance(world.weather.crashes)) crash(world, node);
    else act(world, node, clients);
    if (world.chance(world.weather.moves * 0.2)) requestNewReplicas(world);
    if (world.chance(0.1)) nextLayout(world);
    clients.giveUpSome();
    deliverSome(world, clients);
  }
  clients.giveUpAll();
  const { counts, repeatedRevision, lineage, trace } = world;
  const isLinearizable = history.isLinearizable;
  if (trace !== undefined) for (const line of history.describe()) trace(line);
  if (!isLinearizable) return { violation: 'not linearizable', counts };
  return { violation: repeatedRevision === undefined ? lineage.violation : 'revision given twice', counts };
}

/** Performs a random background action on a node. */
function act(world: World, node: Node, clients: Clients): void {
  const { random, weather, newestLayout } = world;
  const { held, waits, queue } = node;
  if (queue.length > 0 && world.chance(0.3)) world.flush(node, 1 + random.below(queue.length));
  if (world.chance(weather.restless)) takeRound(world, node);
  if (world.chance(weather.collections)) collect(world, node, clients);
  if (world.chance(0.1)) handOver(world, node);
  const corrupt = world.nodes.find((each) => each.held.corruptionId > 0);
  if (corrupt !== undefined && world.chance(weather.reports)) report(world, corrupt);
  if (world.chance(weather.repairs)) {
    const to = anyAcceptor(world, node);
    if (to !== undefined) repair(world, node, to);
    if (random.percent(20)) repairAll(world, node);
  }
  // Anti-entropy makes a peer send its record.
  if (world.chance(weather.rot) && corruptRecord(world, node)) repair(world, random.pick(world.nodes), node);
  const { number, step, groups } = newestLayout;
  const mayBeFormer = step === 'cleanup' && groups[0]?.includes(held.store) === false;
  if (number > held.layout && world.chance(mayBeFormer ? 0.2 : weather.news))
    world.change(node, { layout: number });
  const mustDrop = mayBeFormer && held.layout === number && held.record !== undefined;
  if (mustDrop && world.chance(0.3)) world.change(node, { record: undefined, evicted: [], gaps: [] });
  if (waits.size > 0 && world.chance(weather.impatience)) endWait(node, random.pick([...waits]), undefined);
}

function deliverSome(world: World, clients: Clients): void {
  const { messages, late, random, weather, step } = world;
  for (let at = late.length - 1; at >= 0; at--) {
    const [due] = (late[at] as (typeof late)[number]).at <= step ? late.splice(at, 1) : [];
    if (due !== undefined) messages.push(due.message);
  }
  for (let count = 0; count < messagesPerStep && messages.length > 0; count++) {
    let at = random.below(messages.length);
    if (world.chance(weather.slow)) at = Math.max(at, random.below(messages.length));
    const [message] = messages.splice(at, 1);
    if (message === undefined) return;
    if (message.kind === 'response') clients.hear(message);
    else if (message.to.isUp) {
      if (message.kind === 'call') serveCall(world, message);
      else if (message.kind === 'answer') receiveResponse(world, message);
      else if (message.kind === 'damage') mend(world, message);
      else serveClient(world, message);
    }
  }
}
