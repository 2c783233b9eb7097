/** Draws a grid of line charts as an SVG image that follows the reader's light or dark theme. */

export interface Chart {
  readonly title: string;
  readonly subtitle: string;
  /** Up to three names. The first series is emphasized. */
  readonly series: readonly string[];
  readonly xTitle: string;
  /** The first and last ticks are the ends of the axis. */
  readonly xTicks: readonly (readonly [x: number, label: string])[];
  readonly shaded?: readonly [fromX: number, toX: number];
  /** The panels of a row share their vertical axis, which starts at zero. */
  readonly rows: readonly { readonly yTitle: string; readonly panels: readonly Panel[] }[];
}

export interface Panel {
  readonly title: string;
  /** One line for each series. */
  readonly lines: readonly (readonly (readonly [x: number, y: number])[])[];
  /** One short text for each series, which appears above the panel in the color of that series. */
  readonly notes?: readonly string[];
}

const [width, margin, left, top, gap] = [960, 24, 88, 96, 22];
const [headHeight, plotHeight, rowHeight] = [50, 150, 222];
/** A line with more points than this has no markers. */
const markersMax = 8;

const style = `
svg { --paper: #fff; --ink: #1f2328; --muted: #59636e; --grid: #d1d9e0; --s0: #0969da; --s1: #d1570f; --s2: #7d8590 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #0d1117; --ink: #f0f6fc; --muted: #9198a1; --grid: #3d444d; --s0: #58a6ff; --s1: #f0883e; --s2: #9198a1 }
}
text { font: 12px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: var(--muted) }
.paper { fill: var(--paper) } .shade { fill: var(--grid); opacity: .3 } .grid { stroke: var(--grid); stroke-width: .7 }
.title { font-size: 20px } .head { font-size: 13px } .title, .head { font-weight: 600; fill: var(--ink) }
.middle { text-anchor: middle } .end { text-anchor: end } .note { font-weight: 600 } .note, circle { fill: currentColor }
.line { fill: none; stroke: currentColor; stroke-width: 1.5; stroke-linejoin: round }
.s0 { color: var(--s0); stroke-width: 2.5 } .s1 { color: var(--s1) } .s2 { color: var(--s2); stroke-dasharray: 4 2 }
`;

export function chartSvg(chart: Chart): string {
  const height = top + chart.rows.length * rowHeight + 36;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" role="img">`,
    `<title>${escaped(chart.title)}</title><style>${style}</style>`,
    `<rect class="paper" width="${width}" height="${height}" rx="8"/>`,
    text('title', margin, 36, chart.title),
    text('', margin, 57, chart.subtitle),
    ...chart.series.flatMap((name, index) => [
      `<path class="line s${index}" d="M${margin + index * 200} 80h24"/>`,
      text(`note s${index}`, margin + index * 200 + 32, 84, name),
    ]),
    ...chart.rows.flatMap((row, index) => drawRow(chart, row, top + index * rowHeight + headHeight)),
    text('middle', (left + width - margin) / 2, height - 16, chart.xTitle),
    '</svg>\n',
  ].join('\n');
}

function drawRow(
  { xTicks, shaded }: Chart,
  { yTitle, panels }: Chart['rows'][number],
  plotTop: number,
): string[] {
  const yTicks = ticksUpTo(Math.max(4, ...panels.flatMap(({ lines }) => lines.flat().map(([, y]) => y))));
  const yOf = (y: number): number => rounded(plotTop + plotHeight * (1 - y / (yTicks.at(-1) as number)));
  const plotWidth = (width - left - margin + gap) / panels.length - gap;
  const [xMin = 0, xMax = 0] = [xTicks[0]?.[0], xTicks.at(-1)?.[0]];
  const parts = [
    `<g transform="translate(${margin + 8} ${plotTop + plotHeight / 2}) rotate(-90)">${text('head middle', 0, 0, yTitle)}</g>`,
    ...yTicks.map((y) => text('end', left - 8, yOf(y) + 4, y.toLocaleString('en'))),
  ];
  for (const [column, { title, lines, notes = [] }] of panels.entries()) {
    const xOf = (x: number): number =>
      rounded(left + column * (plotWidth + gap) + (plotWidth * (x - xMin)) / (xMax - xMin));
    if (shaded !== undefined)
      parts.push(
        `<path class="shade" d="M${xOf(shaded[0])} ${plotTop}H${xOf(shaded[1])}V${yOf(0)}H${xOf(shaded[0])}z"/>`,
      );
    parts.push(
      text('head', xOf(xMin), plotTop - 27, title),
      ...notes.map((note, index) => text(`note s${index}`, xOf(xMin) + index * 46, plotTop - 9, note)),
      ...yTicks.map((y) => `<path class="grid" d="M${xOf(xMin)} ${yOf(y)}H${xOf(xMax)}"/>`),
      ...xTicks.map(([x, label]) => text('middle', xOf(x), yOf(0) + 17, label)),
    );
    for (const [index, points] of [...lines.entries()].reverse()) {
      parts.push(
        `<polyline class="line s${index}" points="${points.map(([x, y]) => `${xOf(x)},${yOf(y)}`).join(' ')}"/>`,
      );
      if (points.length <= markersMax)
        parts.push(
          ...points.map(([x, y]) => `<circle class="s${index}" cx="${xOf(x)}" cy="${yOf(y)}" r="4"/>`),
        );
    }
  }
  return parts;
}

/** Returns at most six round numbers, from 0 to at least `most`. */
function ticksUpTo(most: number): number[] {
  const power = 10 ** Math.floor(Math.log10(most / 5));
  const step = power * ([1, 2, 5].find((factor) => 5 * factor * power >= most) ?? 10);
  return Array.from({ length: Math.ceil(most / step) + 1 }, (_, index) => index * step);
}

function text(classes: string, x: number, y: number, content: string): string {
  return content === ''
    ? ''
    : `<text class="${classes}" x="${rounded(x)}" y="${rounded(y)}">${escaped(content)}</text>`;
}

function escaped(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}

function rounded(position: number): number {
  return Math.round(position * 10) / 10;
}
