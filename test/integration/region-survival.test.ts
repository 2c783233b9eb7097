/** Minimal versions of the multi-region campaigns. `npm run survive` runs them at full size. */

import { test } from 'vitest';
import { expectCorrect } from '../campaign/expect-correct.ts';
import { regionCut } from '../survival/regions/region-cut.ts';
import { regionLoss } from '../survival/regions/region-loss.ts';

test.each([regionCut, regionLoss])(
  '$name, with two nodes in each region and few keys',
  { tags: 'slow' },
  (campaign) => expectCorrect(campaign, { nodes: 2, seconds: 0, keys: 10 }),
);
