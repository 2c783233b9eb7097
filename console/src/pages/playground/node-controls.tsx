import { Pause, Play, Power, Scissors, Snail, Trash2, Zap } from 'lucide-react';
import { Fragment, type ReactElement, useState } from 'react';
import { listText, plural } from '../../text/format.ts';
import { byRegion } from '../../text/regions.ts';
import { Button, IconButton } from '../../ui/button.tsx';
import { Dialog } from '../../ui/dialog.tsx';
import { NodeName } from '../../ui/node.tsx';
import { reportersOf, statusOf } from './cluster-picture.ts';
import type { Act, PlaygroundNode, PlaygroundState } from './control.ts';
import { RegionRow } from './region-controls.tsx';

interface ControlsProps {
  readonly state: PlaygroundState;
  readonly act: Act;
}

export function NodeControls({ state, act }: ControlsProps): ReactElement {
  const [removing, setRemoving] = useState<PlaygroundNode>();
  return (
    <>
      <ul className="playground-nodes" aria-label="Nodes">
        {byRegion(state.nodes, ({ region }) => region).map(([name, nodes]) => (
          <Fragment key={name}>
            {state.regions !== undefined && name !== '' && <RegionRow state={state} name={name} act={act} />}
            {nodes.map((node) => (
              <NodeRow key={node.id} state={state} act={act} node={node} onRemove={() => setRemoving(node)} />
            ))}
          </Fragment>
        ))}
      </ul>
      {removing !== undefined && (
        <Dialog title={`Remove ${removing.id}?`} onClose={() => setRemoving(undefined)}>
          <p>
            {removing.process === 'stopped'
              ? `${removing.id} is down, so the cluster declares it lost and copies its keys from the other replicas. Any write that only ${removing.id} has is lost.`
              : `The other nodes take over the partitions of ${removing.id}, and then it stops.`}{' '}
            You can add a new node later, but {removing.id} cannot rejoin.
          </p>
          <div className="row dialog-actions">
            <Button onClick={() => setRemoving(undefined)}>Cancel</Button>
            <Button
              variant="danger"
              onClick={() => {
                act({ kind: 'remove', node: removing.id });
                setRemoving(undefined);
              }}
            >
              Remove node
            </Button>
          </div>
        </Dialog>
      )}
    </>
  );
}

function NodeRow({
  state,
  act,
  node,
  onRemove,
}: ControlsProps & { readonly node: PlaygroundNode; onRemove(): void }): ReactElement {
  const { id, process } = node;
  const isDown = process === 'stopped';
  const isAlone = node.cutFrom.length === state.sides.flat().length - 1;
  if (node.isExternal) {
    return (
      <li>
        <div>
          <NodeName id={id} />
          <small className="muted">{opinionText(state, id)}</small>
        </div>
        <small className="muted">Started by hand, so the Playground can't control it</small>
      </li>
    );
  }
  // Each toggle is one element, so that it keeps the keyboard focus when its meaning changes.
  const buttons = [
    isDown
      ? ({ kind: 'start', label: 'Start', icon: Play, title: 'Start the process', isOff: false } as const)
      : ({
          kind: 'kill',
          label: 'Kill',
          icon: Zap,
          title: 'Crash the process, like kill -9',
          isOff: false,
        } as const),
    {
      kind: 'stop',
      label: 'Stop',
      icon: Power,
      title: 'Shut down gracefully',
      isOff: isDown || process === 'stopping',
    } as const,
    process === 'paused' || node.hasSlowDisk
      ? ({
          kind: 'resume',
          label: 'Resume',
          icon: Play,
          title: 'Continue at full speed',
          isOff: false,
        } as const)
      : ({
          kind: 'pause',
          label: 'Pause',
          icon: Pause,
          title: 'Freeze the process',
          isOff: process !== 'ready',
        } as const),
  ];
  return (
    <li>
      <div>
        <NodeName id={id} />
        <small className="muted">{opinionText(state, id)}</small>
      </div>
      <div className="row">
        {buttons.map(({ kind, label, icon, title, isOff }, position) => (
          <Button
            // biome-ignore lint/suspicious/noArrayIndexKey: a position keeps its element when a toggle changes
            key={position}
            small
            {...(kind === 'start' || kind === 'resume' ? { variant: 'primary' } : {})}
            icon={icon}
            title={title}
            aria-label={`${label} ${id}`}
            disabled={isOff}
            onClick={() => act({ kind, node: id })}
          >
            {label}
          </Button>
        ))}
        <Button
          small
          icon={Scissors}
          title="Drop all traffic to and from the other nodes"
          aria-label={`Cut ${id}`}
          disabled={isAlone}
          onClick={() => act({ kind: 'cut', nodes: [id] })}
        >
          Cut
        </Button>
        <IconButton
          icon={Snail}
          label={`Slow the disk of ${id}`}
          disabled={process !== 'ready' || node.hasSlowDisk}
          onClick={() => act({ kind: 'slow', node: id })}
        />
        <IconButton
          icon={Trash2}
          label={`Remove ${id}`}
          disabled={state.isChanging || state.nodes.length === 1}
          onClick={onRemove}
        />
      </div>
    </li>
  );
}

function opinionText(state: PlaygroundState, id: string): string {
  const suspecting = reportersOf(state, id, 'suspect');
  const failing = reportersOf(state, id, 'failed');
  const who = (ids: readonly string[]): string =>
    ids.length > 2 ? plural(ids.length, 'node') : listText(ids);
  if (failing.length > 0) return `Marked failed by ${who(failing)}`;
  return suspecting.length > 0 ? `Suspected by ${who(suspecting)}` : statusOf(state, id).label;
}

export function SplitDialog({ state, act, onClose }: ControlsProps & { onClose(): void }): ReactElement {
  const [chosen, setChosen] = useState<readonly string[]>([]);
  const ids = state.nodes.filter(({ isExternal }) => !isExternal).map(({ id }) => id);
  return (
    <Dialog title="Split the network" onClose={onClose}>
      <p>
        The nodes that you select can reach each other, but not the rest. Clients can still reach both sides.
      </p>
      <div className="row playground-choices">
        {ids.map((id) => (
          <label key={id} className="row">
            <input
              type="checkbox"
              checked={chosen.includes(id)}
              onChange={({ target }) =>
                setChosen(target.checked ? [...chosen, id] : chosen.filter((one) => one !== id))
              }
            />
            <NodeName id={id} />
          </label>
        ))}
      </div>
      <div className="row dialog-actions">
        <Button onClick={onClose}>Cancel</Button>
        <Button
          variant="primary"
          disabled={chosen.length === 0 || chosen.length === ids.length}
          onClick={() => {
            act({ kind: 'cut', nodes: chosen });
            onClose();
          }}
        >
          Split
        </Button>
      </div>
    </Dialog>
  );
}
