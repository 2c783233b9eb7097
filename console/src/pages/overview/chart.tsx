/** A live line chart. Its legend shows the latest values, or the values under the pointer. */

import { type ReactElement, useEffect, useRef, useState } from 'react';
import UPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { clockText } from '../../text/format.ts';
import type { Point } from './traffic.ts';

export interface ChartSpec {
  readonly title: string;
  readonly height: number;
  readonly lines: readonly {
    readonly field: Exclude<keyof Point, 'atMs'>;
    readonly label: string;
    readonly color: string;
  }[];
  format(value: number): string;
}

interface ChartProps {
  readonly spec: ChartSpec;
  readonly points: readonly Point[];
}

export function Chart({ spec, points }: ChartProps): ReactElement {
  const container = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<UPlot>();
  const [hovered, setHovered] = useState<number>();

  useEffect(() => {
    const element = container.current as HTMLDivElement;
    const created = new UPlot(
      optionsOf(spec, element, setHovered),
      [[], ...spec.lines.map(() => [])],
      element,
    );
    const resizing = new ResizeObserver(() =>
      created.setSize({ width: element.clientWidth, height: spec.height }),
    );
    resizing.observe(element);
    const stopFollowing = onThemeChange(() => created.redraw(false));
    setPlot(created);
    return () => {
      stopFollowing();
      resizing.disconnect();
      created.destroy();
    };
  }, [spec]);

  useEffect(() => {
    const values = spec.lines.map(({ field }) => points.map((point) => point[field]));
    plot?.setData([points.map(({ atMs }) => atMs / 1000), ...values]);
  }, [plot, spec, points]);

  const shown = points.at(hovered ?? -1);
  return (
    <figure className="overview-chart">
      <figcaption>
        <h3>{spec.title}</h3>
        {spec.lines.map(({ field, label, color }) => (
          <span key={field}>
            <i style={{ background: color }} />
            <span className="muted">{label}</span>
            {typeof shown?.[field] === 'number' ? spec.format(shown[field]) : '–'}
          </span>
        ))}
      </figcaption>
      <div ref={container} aria-hidden style={{ height: spec.height }} />
    </figure>
  );
}

function onThemeChange(listener: () => void): () => void {
  const system = matchMedia('(prefers-color-scheme: dark)');
  const choice = new MutationObserver(listener);
  system.addEventListener('change', listener);
  choice.observe(document.documentElement, { attributeFilter: ['data-theme'] });
  return () => {
    system.removeEventListener('change', listener);
    choice.disconnect();
  };
}

function optionsOf(spec: ChartSpec, element: HTMLElement, onHover: (index?: number) => void): UPlot.Options {
  // A canvas doesn't understand var() or light-dark(), so the element resolves the colors on each draw.
  const paint = (color: string) => (): string => {
    element.style.color = color;
    return getComputedStyle(element).color;
  };
  const axis = { stroke: paint('var(--text-muted)'), font: '11px Inter, sans-serif', ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: spec.height,
    padding: [8, 4, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
    hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] },
    scales: {
      // The window grows from 30 seconds as the history fills up.
      x: {
        time: false,
        range: ({ data: [times] }) => {
          const last = times[times.length - 1] ?? Date.now() / 1000;
          return [Math.min(times[0] ?? last, last - 30), last];
        },
      },
      y: { range: (_plot, _min, max) => [0, Math.max(1, 1.15 * (max ?? 0))] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        space: 90,
        incrs: [10, 15, 30, 60, 120, 180, 300, 600],
        grid: { show: false },
        // A label at the right edge would be cut off.
        values: (plot, times) =>
          times.map((time) =>
            plot.valToPos(time, 'x') > plot.over.clientWidth - 22 ? '' : clockText(1000 * time),
          ),
      },
      {
        ...axis,
        size: 56,
        space: 24,
        grid: { stroke: paint('var(--border)'), width: 1 },
        values: (_plot, values) => values.map((value) => (value === 0 ? '0' : spec.format(value))),
      },
    ],
    series: [
      {},
      ...spec.lines.map(({ color }) => ({
        stroke: paint(color),
        fill: paint(`color-mix(in srgb, ${color} 9%, transparent)`),
        width: 1.75,
        points: { show: false },
      })),
    ],
  };
}
