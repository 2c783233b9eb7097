/** A randomized model of membership changes under client traffic and faults. `README.md` describes the assumptions. */

import { leave } from './change.ts';
import type { GrowingViolation } from './check.ts';
import { ask, reroute, startRead, startWrite } from './clients.ts';
import { collectDeletions } from './collection.ts';
import { crashSome, loseDisk } from './faults.ts';
import type { GrowingBug } from './growing-bugs.ts';
import { mergeHeld, nothingHeld } from './held-record.ts';
import { checkPossibleReads } from './possible-reads.ts';
import { driveChange } from './register.ts';
import { deliver, deliverHint, workOnRecords } from './replica.ts';
import { keyCount, type Node, type Trace, World } from './world.ts';

const steps = 1_800;
const stepsPerCheck = 10;

export interface GrowingRun {
  readonly violation: GrowingViolation | undefined;
  /** The numbers of completed membership changes and collected keys. Runs without any prove nothing. */
  readonly changes: number;
  readonly collections: number;
}

export function runGrowingModel(seed: number, bug?: GrowingBug, trace?: Trace): GrowingRun {
  const world = new World(seed, bug, trace);
  const { check, random } = world;
  const diskLostAt = world.mayLoseDisk ? random.below(steps) : undefined;
  for (let step = 0; step < steps && check.violation === undefined; step++) {
    if (step === diskLostAt) loseDisk(world);
    if (world.messages.length > 0 && random.percent(88)) deliverOne(world);
    else act(world, random.pick(world.nodes));
    if (step % stepsPerCheck === 0) checkPossibleReads(world);
  }
  if (check.violation === undefined) checkWhatIsLeft(world);
  return { violation: check.violation, changes: world.changes, collections: world.collections };
}

function deliverOne(world: World): void {
  const { messages, random } = world;
  const at = random.below(messages.length);
  const message = messages[at] as (typeof messages)[number];
  const { from, to, isHeldBack, isSlow, request, kind } = message;
  if (to.state === 'standing still' || (isHeldBack && from.state === 'standing still')) return;
  if (isSlow && !random.percent(10)) return;
  // Occasionally keep the message, so that it is delivered again.
  if (!random.percent(3)) {
    messages[at] = messages.at(-1) as typeof message;
    messages.pop();
  }
  const isOwnCall = request?.coordinator === from && (kind === 'store' || kind === 'read');
  if (world.bug === 'late-stamp' && isOwnCall) message.map = from.map;
  deliver(world, message);
}

/** Performs a random background action on a node. */
function act(world: World, node: Node): void {
  const { random } = world;
  if (node.state === 'left') return;
  if (node.state !== 'up') {
    if (random.percent(node.state === 'down' ? 50 : 20)) node.state = 'up';
    return;
  }
  const dice = random.below(100);
  if (node.hasLostDisk) return;
  if (dice < 15) startWrite(world, node);
  else if (dice < 34) startRead(world, node);
  else if (dice < 54) driveAnywhere(world, node);
  else if (dice < 78) workOnRecords(world, node);
  else if (dice < 80) deliverHint(world, node);
  else if (dice < 82) leave(world, node);
  else if (dice < 85) collectDeletions(world);
  else if (dice < 88) node.state = 'standing still';
  else if (dice < 89) crashSome(world, node);
  else continueRequest(world);
}

/** Makes one of the voters in the node's map work on the next map. */
function driveAnywhere(world: World, { map }: Node): void {
  const voter = world.node(world.random.pick(map.deciders).node);
  if (voter.state === 'up') driveChange(world, voter);
}

/** Makes a coordinator time out or retry. */
function continueRequest(world: World): void {
  const { random, requests } = world;
  if (requests.length === 0) return;
  const request = random.pick(requests);
  const { coordinator, map } = request;
  if (coordinator.state === 'standing still') return;
  if (random.percent(world.givesUp)) world.endRequest(request);
  else if (map.number < coordinator.map.number && random.percent(50)) reroute(world, request);
  else ask(world, request);
}

/** Checks that every acknowledged write, even at ONE or ANY, still exists on some node, from which it would reach the replicas. */
function checkWhatIsLeft({ nodes, check }: World): void {
  const present = nodes.filter(({ state }) => state !== 'left');
  for (let key = 0; key < keyCount; key++) {
    const records = present.map((node) => node.records[key] ?? nothingHeld);
    const hinted = present.flatMap(({ hints }) => hints.filter((hint) => hint.key === key));
    check.atTheEnd(key, [...records, ...hinted.map(({ record }) => record)].reduce(mergeHeld, nothingHeld));
  }
}
