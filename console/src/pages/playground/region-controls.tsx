import { Plus, Scissors } from 'lucide-react';
import type { ReactElement } from 'react';
import { Button } from '../../ui/button.tsx';
import { RegionName } from '../../ui/region-rows.tsx';
import { regionLinkState } from './cluster-picture.ts';
import type { Act, PlaygroundState, RegionsState } from './control.ts';

const delaysMs = [0, 20, 80, 150, 300];

export function DelayControl({
  regions: { delayMs },
  act,
}: {
  readonly regions: RegionsState;
  readonly act: Act;
}): ReactElement {
  return (
    <label className="row playground-delay">
      Round trip
      <select value={delayMs} onChange={({ target }) => act({ kind: 'delay', ms: Number(target.value) })}>
        {[...new Set([...delaysMs, delayMs])]
          .sort((one, other) => one - other)
          .map((ms) => (
            <option key={ms} value={ms}>
              {ms} ms
            </option>
          ))}
      </select>
    </label>
  );
}

interface RegionProps {
  readonly state: PlaygroundState;
  readonly name: string;
  readonly act: Act;
}

/** The heading above a region's nodes. */
export function RegionRow({ state, name, act }: RegionProps): ReactElement {
  const isAlone = state.regions?.list.every(
    (other) => other.name === name || regionLinkState(state, name, other.name) === 'cut',
  );
  return (
    <li className="playground-region">
      <div>
        <RegionName name={name} />
      </div>
      <div className="row">
        <Button
          small
          icon={Plus}
          aria-label={`Add node to ${name}`}
          disabled={state.isChanging}
          onClick={() => act({ kind: 'add', region: name })}
        >
          Add node
        </Button>
        <Button
          small
          icon={Scissors}
          title="Drop all traffic to and from the other regions"
          aria-label={`Cut region ${name}`}
          disabled={isAlone === true}
          onClick={() => act({ kind: 'cut', nodes: [name] })}
        >
          Cut region
        </Button>
      </div>
    </li>
  );
}
