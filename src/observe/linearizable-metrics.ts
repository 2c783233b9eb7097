import { MetricSet } from './instruments.ts';

/** The help texts of these metrics become docs/reference/metrics.md. */
export class LinearizableMetrics extends MetricSet {
  readonly partitionsLed = this.gauge(
    'kindred_partitions_led',
    'Partitions of linearizable keys that this node leads.',
  );
  readonly #leadsTakenTotal = this.counter(
    'kindred_leads_taken_total',
    'Number of times that this node became the leader of a partition.',
  );
  readonly #leadsEndedTotal = this.counter(
    'kindred_leads_ended_total',
    'Number of times that this node stopped leading a partition. Values of `reason` include `outbid` (another node has a higher ballot), ' +
      '`no-majority`, `owners-changed` (the replicas changed) and `handed-back` (the preferred leader returned).',
    'reason',
  );
  readonly #contendedRequestsTotal = this.counter(
    'kindred_contended_requests_total',
    'Requests for a linearizable key that reached the leader while at least 16 other requests for the same key were pending.',
  );

  taken(): void {
    this.#leadsTakenTotal.with().add();
  }

  contended(): void {
    this.#contendedRequestsTotal.with().add();
  }

  ended(reason: string): void {
    this.#leadsEndedTotal.with(reason).add();
  }
}
