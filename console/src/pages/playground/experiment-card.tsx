import { ChevronRight, LoaderCircle } from 'lucide-react';
import type { ReactElement } from 'react';
import { Link, useSearchParams } from 'wouter';
import { sentence } from '../../api/failure.ts';
import { useBuckets } from '../../api/queries.ts';
import { Button } from '../../ui/button.tsx';
import { Card } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import type { Act, PlaygroundState } from './control.ts';
import { type Experiment, experimentsOn, type Progress, progressOf } from './experiments.ts';
import { linkTo } from './timeline-card.tsx';

export function ExperimentCard({
  state,
  act,
}: {
  readonly state: PlaygroundState;
  readonly act: Act;
}): ReactElement {
  const [query, setQuery] = useSearchParams();
  const node = query.get('node') ?? state.nodes.findLast(({ isExternal }) => !isExternal)?.id ?? '';
  const bucket = useBuckets().data?.find(({ name }) => name === 'default');
  const after = Number(query.get('after'));
  const lastId = state.events.at(-1)?.id ?? 0;
  const experiments = experimentsOn(node, state.regions?.list.at(-1)?.name);
  // If the URL is from an earlier run of the cluster, its event doesn't exist.
  const experiment =
    after <= lastId ? experiments.find(({ name }) => name === query.get('experiment')) : undefined;
  if (experiment !== undefined) {
    const progress = progressOf(experiment, state, after);
    const isOver = progress.step === experiment.steps.length;
    const obstacle = isOver || bucket === undefined ? undefined : experiment.obstacle?.(bucket, state);
    return (
      <Card
        title={experiment.title}
        actions={
          <Button small variant="quiet" onClick={() => setQuery({})}>
            {isOver ? 'Done' : 'Leave'}
          </Button>
        }
      >
        {obstacle === undefined ? (
          <CurrentStep experiment={experiment} progress={progress} act={act} />
        ) : (
          <Notice tone="warning">{obstacle}</Notice>
        )}
      </Card>
    );
  }
  const running = state.nodes.filter(({ process }) => process === 'ready').length;
  const isHealthy = running === state.nodes.length && state.sides.length === 1 && !state.isChanging;
  const isReady = isHealthy && running >= 3;
  return (
    <Card
      title="Experiments"
      description={
        isReady ? 'Each takes about a minute.' : 'These need a healthy cluster of at least three nodes.'
      }
    >
      <div className="playground-experiments">
        {experiments.map(({ name, title, nodesMin = 3 }) => (
          <Button
            key={name}
            disabled={!isHealthy || running < nodesMin}
            onClick={() => setQuery({ experiment: name, node, after: String(lastId) })}
          >
            {title}
            <ChevronRight aria-hidden size={16} />
          </Button>
        ))}
      </div>
    </Card>
  );
}

interface StepProps {
  readonly experiment: Experiment;
  readonly progress: Progress;
  readonly act: Act;
}

function CurrentStep({ experiment: { steps, conclusion }, progress, act }: StepProps): ReactElement {
  const step = steps[progress.step];
  const { prompt, failure } = progress;
  return (
    <div className="stack playground-step">
      <div
        className="playground-progress"
        role="img"
        aria-label={`${progress.step} of ${steps.length} steps done`}
      >
        {steps.map(({ button }, index) => (
          <span key={button} data-done={index < progress.step} />
        ))}
      </div>
      {failure !== undefined && <Notice tone="warning">That didn't work. {sentence(failure)}</Notice>}
      <p aria-live="polite">{(prompt ?? step)?.text ?? conclusion}</p>
      {step !== undefined && (
        <div className="row">
          {/* The button stays enabled while it waits, so that it keeps the keyboard focus for the next step. */}
          <Button
            autoFocus
            variant={prompt === undefined ? 'quiet' : 'primary'}
            aria-disabled={prompt === undefined}
            {...(prompt === undefined && { icon: LoaderCircle })}
            onClick={() => prompt && act(prompt.action)}
          >
            {prompt?.button ?? step.until?.text}
          </Button>
        </div>
      )}
      {progress.key !== undefined && (
        <div className="row">
          <Link className="button primary" href={linkTo('conflicts', progress.key)}>
            Merge the siblings
          </Link>
          <Link className="button" href={linkTo('key', progress.key)}>
            See the replicas
          </Link>
        </div>
      )}
    </div>
  );
}
