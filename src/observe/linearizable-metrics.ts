/** What a node tells of its linearizable keys: which partitions it leads, and why that changes. */

import type { CounterFamily, GaugeReading } from './instruments.ts';
import { MetricSet } from './metric-set.ts';

/** These metrics, under the names that docs/reference/metrics.md lists. */
export class LinearizableMetrics extends MetricSet {
  readonly partitionsLed: GaugeReading = this.gauge(
    'kindred_partitions_led',
    'Partitions of linearizable keys that this node leads.',
  );
  private readonly leadsTakenTotal: CounterFamily = this.counter(
    'kindred_leads_taken_total',
    'How often this node has begun to lead a partition.',
  );
  private readonly leadsEndedTotal: CounterFamily = this.counter(
    'kindred_leads_ended_total',
    'How often this node has ceased to lead a partition, by reason.',
    'reason',
  );
  private readonly contendedRequestsTotal: CounterFamily = this.counter(
    'kindred_contended_requests_total',
    'Requests for a linearizable key that met 16 others or more at its leader.',
  );

  taken(): void {
    this.leadsTakenTotal.with().add();
  }

  contended(): void {
    this.contendedRequestsTotal.with().add();
  }

  ended(reason: string): void {
    this.leadsEndedTotal.with(reason).add();
  }
}
