import type { ReactElement } from 'react';
import { sentence } from '../../api/failure.ts';
import { countText, plural } from '../../text/format.ts';
import { Segments } from '../../ui/button.tsx';
import { Card } from '../../ui/page.tsx';
import type { Act, LoadState } from './control.ts';

const rates = [0, 10, 50, 200];
const recentSeconds = 5;

const rateText = (rate: number): string => (rate === 0 ? 'Off' : `${rate}/s`);

export function LoadCard({ load, act }: { readonly load: LoadState; readonly act: Act }): ReactElement {
  // The prompt can set any rate.
  const offered = [...new Set([...rates, load.rate])].sort((one, other) => one - other);
  const isFailing = load.seconds.slice(-recentSeconds).some(({ failed }) => failed > 0);
  const top = Math.max(10, ...load.seconds.map(({ succeeded, failed }) => succeeded + failed));
  return (
    <Card
      title="Load"
      description="Reads and writes through each running node."
      actions={
        <Segments
          label="Requests per second"
          options={offered.map(rateText)}
          value={rateText(load.rate)}
          onChange={(text) => act({ kind: 'load', rate: Number.parseInt(text, 10) || 0 })}
        />
      }
    >
      <div className="playground-load">
        <dl>
          <div>
            <dt>Succeeded</dt>
            <dd>{countText(load.succeeded)}</dd>
          </div>
          <div data-tone={isFailing ? 'danger' : undefined}>
            <dt>Failed</dt>
            <dd>{countText(load.failed)}</dd>
          </div>
        </dl>
        <svg
          viewBox={`0 0 ${load.seconds.length} ${top}`}
          preserveAspectRatio="none"
          role="img"
          aria-label="Requests in each of the last 60 seconds"
        >
          <path className="playground-seconds" d={load.seconds.map((_, x) => bar(x, top, top)).join('')} />
          <path
            className="playground-succeeded"
            d={load.seconds.map(({ succeeded }, x) => bar(x, top, succeeded)).join('')}
          />
          <path
            className="playground-failed"
            d={load.seconds.map(({ succeeded, failed }, x) => bar(x, top - succeeded, failed)).join('')}
          />
        </svg>
      </div>
      {load.failed > 0 && (
        <p className="muted playground-note">
          Each request goes to one node, and fails if that node crashes, stalls or can't reach a quorum.
          {!isFailing && ` No request has failed in the last ${recentSeconds} seconds.`}
        </p>
      )}
      {load.lastError !== undefined && (
        <p className="muted playground-note">
          Latest failure, through {sentence(load.lastError)}
          {load.unknown > 0 && ` ${plural(load.unknown, 'failed write')} may have been applied.`}
        </p>
      )}
    </Card>
  );
}

function bar(x: number, bottom: number, height: number): string {
  return `M${x + 0.15} ${bottom}v${-height}h0.7v${height}z`;
}
