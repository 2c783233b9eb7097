/** Minimal versions of the multi-region campaigns. `npm run survive` runs them at full size. */

import { expect, test } from 'vitest';
import { figureTable } from '../survival/campaign.ts';
import { regionCut } from '../survival/regions/region-cut.ts';
import { regionLoss } from '../survival/regions/region-loss.ts';

test.each([regionCut, regionLoss])(
  '$name, with two nodes in each region and few keys',
  { tags: 'slow' },
  async (campaign) => {
    const lines: string[] = [];
    const say = (line: string): void => {
      lines.push(line);
    };
    const figures = await campaign.run({
      nodes: 2,
      engine: 'lsm',
      seconds: 0,
      keys: 10,
      rounds: 1,
      seed: 1,
      say,
    });
    const reported = `${lines.join('\n')}\n${figureTable(campaign.name, figures)}`;
    expect(
      figures.filter(({ kept }) => !kept),
      reported,
    ).toEqual([]);
  },
);
