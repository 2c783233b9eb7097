import fc from 'fast-check';
import { expect, test } from 'vitest';
import { FairQueue } from '../../src/core/admission/fair-queue.ts';

const steps = fc.array(fc.oneof(fc.record({ push: fc.nat({ max: 4 }) }), fc.constant('take' as const)), {
  maxLength: 200,
});

test('dequeues each item once, in order per sender, and never serves a sender twice while others wait', () => {
  fc.assert(
    fc.property(steps, (commands) => {
      const senders = Array.from({ length: 5 }, () => ({}));
      const waiting: number[][] = senders.map(() => []);
      const queue = new FairQueue<{ sender: number; id: number }>();
      let id = 0;
      let last: number | undefined;
      for (const command of commands) {
        if (command !== 'take') {
          waiting[command.push]?.push(id);
          queue.push(senders[command.push] as object, { sender: command.push, id: id++ });
          continue;
        }
        const others = waiting.filter((items, sender) => sender !== last && items.length > 0).length;
        const item = queue.take();
        if (item === undefined) {
          expect(waiting.every((items) => items.length === 0)).toBe(true);
          continue;
        }
        expect(waiting[item.sender]?.shift()).toBe(item.id);
        // Any other sender that was already waiting at the previous dequeue goes first.
        if (last === item.sender && others > 0) {
          expect(lastTurnOthers.every((sender) => waiting[sender]?.length === 0)).toBe(true);
        }
        last = item.sender;
        lastTurnOthers = waiting.flatMap((items, sender) =>
          sender !== item.sender && items.length > 0 ? [sender] : [],
        );
      }
      expect(queue.size).toBe(waiting.reduce((sum, items) => sum + items.length, 0));
    }),
  );
});

let lastTurnOthers: number[] = [];
