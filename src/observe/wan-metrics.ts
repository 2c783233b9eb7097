/** The traffic that this node sends to other regions. A cluster without regions has none of these series. */

import { type HistogramSeries, MetricSet } from './instruments.ts';

const deliveryBoundsSeconds = [0.005, 0.01, 0.02, 0.04, 0.06, 0.08, 0.1, 0.15, 0.2, 0.3, 0.5, 1, 2, 5];

export class WanMetrics extends MetricSet {
  readonly deliverySeconds: { with(region: string): HistogramSeries } = this.histogram(
    'kindred_region_delivery_seconds',
    'Time from sending a write to another region until that region acknowledged it. Writes that were not delivered are missing ' +
      'from this histogram, so use `kindred_region_lag_seconds` for alerts.',
    deliveryBoundsSeconds,
    'to',
  );
  readonly sentBytes = this.countBy(
    'kindred_region_sent_bytes_total',
    'Bytes of requests and responses sent to nodes in another region, excluding heartbeats, gossip and transport overhead.',
    'to',
  );
  readonly sentRecords = this.countBy(
    'kindred_region_sent_records_total',
    'Records sent to nodes in another region. `kind` is `write`, `hint`, `repair` (pushed by read repair or anti-entropy) or ' +
      '`read` (requested by the other region for a client, anti-entropy or a membership change).',
    'to',
    'kind',
  );
}
