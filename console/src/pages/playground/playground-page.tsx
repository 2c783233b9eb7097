import { useMutation } from '@tanstack/react-query';
import { Cable, GitBranch, Plus, Scissors } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import { sentence } from '../../api/failure.ts';
import { listText } from '../../text/format.ts';
import { Button } from '../../ui/button.tsx';
import { Card, Page } from '../../ui/page.tsx';
import { Denied, Loaded, Notice } from '../../ui/states.tsx';
import { ClusterDiagram } from './cluster-diagram.tsx';
import { type Act, type PlaygroundState, perform, usePlayground } from './control.ts';
import { ExperimentCard } from './experiment-card.tsx';
import { LoadCard } from './load-card.tsx';
import { NodeControls, SplitDialog } from './node-controls.tsx';
import { DelayControl } from './region-controls.tsx';
import { TimelineCard } from './timeline-card.tsx';
import './playground.css';
import './regions.css';

export function PlaygroundPage(): ReactElement {
  const query = usePlayground();
  const mutation = useMutation({ mutationFn: perform });
  // Ignore the second click of a double click, which could add two nodes.
  const act: Act = (action) => {
    if (!mutation.isPending || JSON.stringify(action) !== JSON.stringify(mutation.variables))
      mutation.mutate(action);
  };
  const state = query.data?.kind === 'state' ? query.data : undefined;
  return (
    <Page
      title="Playground"
      description="Break a real cluster and watch it recover."
      actions={state !== undefined && <ClusterActions state={state} act={act} />}
    >
      {mutation.isError && <Notice tone="danger">{sentence(mutation.error.message)}</Notice>}
      {state?.problem !== undefined && (
        <Notice tone="warning">Hints and repairs cannot be shown. {sentence(state.problem)}</Notice>
      )}
      <Loaded query={query}>
        {(data) =>
          data.kind === 'denied' ? (
            <Denied requires="the administer permission on all buckets" />
          ) : (
            <div className="playground-layout">
              <div className="stack">
                <Card
                  title="Cluster"
                  description={summaryOf(data)}
                  actions={data.regions && <DelayControl regions={data.regions} act={act} />}
                >
                  <ClusterDiagram state={data} />
                  <NodeControls state={data} act={act} />
                </Card>
                <LoadCard load={data.load} act={act} />
              </div>
              <div className="stack playground-side">
                <ExperimentCard state={data} act={act} />
                <TimelineCard events={data.events} />
              </div>
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}

function ClusterActions({
  state,
  act,
}: {
  readonly state: PlaygroundState;
  readonly act: Act;
}): ReactElement {
  const [isSplitting, setSplitting] = useState(false);
  const isCut = state.sides.length > 1;
  const running = state.nodes.filter(({ process }) => process === 'ready').length;
  return (
    <div className="row playground-actions">
      <Button
        {...(isCut && { variant: 'primary' })}
        icon={isCut ? Cable : Scissors}
        disabled={state.nodes.length < 2}
        onClick={() => (isCut ? act({ kind: 'heal' }) : setSplitting(true))}
      >
        {isCut ? 'Heal network' : 'Split network'}
      </Button>
      <Button icon={GitBranch} disabled={running < 2} onClick={() => act({ kind: 'conflict' })}>
        Create conflict
      </Button>
      <Button icon={Plus} disabled={running === 0 || state.isChanging} onClick={() => act({ kind: 'add' })}>
        Add node
      </Button>
      {isSplitting && <SplitDialog state={state} act={act} onClose={() => setSplitting(false)} />}
    </div>
  );
}

function summaryOf({ nodes, sides, regions, isChanging }: PlaygroundState): string {
  const running = nodes.filter(({ process }) => process === 'ready').length;
  return [
    running === 0
      ? 'No node is running. Start one to continue.'
      : `${running} of ${nodes.length} nodes ${running === 1 ? 'is' : 'are'} running.`,
    ...(regions?.cuts.map((cut) => `${cut}.`) ?? []),
    ...(sides.length > 1 && regions === undefined
      ? [`${listText(sides.slice(1).flat())} cannot reach ${listText(sides[0] ?? [])}.`]
      : []),
    ...(isChanging ? ['A membership change is in progress.'] : []),
  ].join(' ');
}
