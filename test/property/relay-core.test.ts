/**
 * Runs writes through relays that fail, stall or name only some replicas. If the replicas that respond to direct calls can meet the
 * level, the write must succeed. If nothing goes wrong, it must succeed without a direct call to another region.
 */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { planRoutes, RelayCore } from '../../src/coordinator/core/relay-core.ts';
import { WriteCore } from '../../src/coordinator/core/write-core.ts';
import { lackingGroup, requirementOf } from '../../src/core/consistency-level.ts';
import { type NodeId, nodeId } from '../../src/core/identity.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const regionOf = (node: NodeId): string => node.slice(0, 1);
const nodes = [...'eua'].flatMap((region) => [1, 2, 3, 4].map((at) => nodeId(`${region}${at}`)));

const writes = fc.record({
  owners: fc.array(fc.subarray(nodes, { minLength: 1 }), { minLength: 1, maxLength: 2 }),
  level: fc.constantFrom('one', 'three', 'quorum', 'all', 'local-quorum', 'each-quorum'),
  region: fc.constantFrom('e', 'u'),
  faults: fc.constantFrom('none', 'failures', 'stalls'),
  broken: fc.subarray(nodes, { maxLength: 4 }),
  seed: fc.nat(),
});

test('a write succeeds whenever direct calls could meet its level, and needs none without faults', () => {
  fc.assert(
    fc.property(writes, ({ owners, level, region, faults, broken, seed }) => {
      const random = new SeededRandom(seed);
      const requirement = requirementOf({ kind: 'level', level, region }, owners, 'write', regionOf);
      if (requirement.kind === 'invalid') throw new Error(requirement.problem);
      const { groups } = requirement;
      const replicas = [...new Set(owners.flat())];
      const works = (node: NodeId): boolean => faults === 'none' || !broken.includes(node);
      const core = new WriteCore({ replicas, groups, syncedOnly: true });
      const routes = planRoutes(
        { partition: seed, replicas, learners: [], region: 'e' },
        groups,
        regionOf,
        () => true,
      );
      const relays = new RelayCore(routes, groups);
      const events: (() => void)[] = [];
      const call = (node: NodeId): void => {
        if (works(node)) events.push(() => core.acknowledged(node, true));
        else if (faults === 'failures') events.push(() => core.failed(node, 'lost'));
      };
      for (const node of replicas) if (regionOf(node) === 'e') call(node);
      for (const route of routes) {
        if (faults === 'stalls' && random.percent(30)) continue;
        const reached = route.replicas.filter(
          (node) => works(node) && (faults === 'none' || random.percent(70)),
        );
        events.push(() => {
          for (let named = 0; named < Math.max(1, route.wanted) && reached.length > 0; named++)
            core.acknowledged(reached.splice(random.below(reached.length), 1)[0] as NodeId, true);
          relays.ended(route);
        });
      }
      let isHedged = false;
      while (core.step().kind === 'wait') {
        const [event] = events.splice(random.below(Math.max(1, events.length)), 1);
        if (event !== undefined) event();
        else {
          // Only a stall may need the hedging timer.
          expect(faults).toBe('stalls');
          if (isHedged) break;
          isHedged = true;
          relays.slow();
        }
        for (const route of relays.stranded((node) => core.stateOf(node))) {
          expect(faults).not.toBe('none');
          relays.bypassed(route);
          for (const node of route.replicas) call(node);
        }
      }
      expect(core.step().kind === 'done').toBe(lackingGroup(groups, works) === undefined);
    }),
    { numRuns: 2_000 },
  );
});
