import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';

export interface ClusterAlarm {
  readonly id: string;
  readonly problem: string;
  readonly remedy: string;
  readonly reporters: string[];
}

/** Merges the reports of one problem. Reports about a peer differ in details such as durations, so the remedy identifies them. */
export function alarmsOf(members: readonly MemberHealth[]): ClusterAlarm[] {
  const merged = new Map<string, ClusterAlarm>();
  for (const { nodeId, alarms } of members) {
    for (const { problem, remedy, peerId } of alarms) {
      const id = `${peerId === '' ? problem : peerId} ${remedy}`;
      const alarm = merged.get(id) ?? { id, problem, remedy, reporters: [] };
      if (!alarm.reporters.includes(nodeId)) alarm.reporters.push(nodeId);
      merged.set(id, alarm);
    }
  }
  return [...merged.values()];
}
