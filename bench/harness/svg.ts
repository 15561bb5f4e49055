/** Plots as SVG text: horizontal bars in groups, each group on a linear axis from 0. No library, no script, no font. */

/** One bar. */
export interface Bar {
  readonly label: string;
  readonly value: number;
  /** What is written at its end. */
  readonly text: string;
}

/** Bars under one heading. */
export interface BarGroup {
  readonly title: string;
  readonly bars: readonly Bar[];
}

/** A plot. */
export interface Plot {
  readonly title: string;
  readonly groups: readonly BarGroup[];
  /** The text below the bars: machine and versions. A picture may be shown without its page. */
  readonly caption?: readonly string[];
}

const width = 880;
const labelWidth = 200;
const valueWidth = 90;
const barHeight = 16;
const gap = 4;
const groupGap = 30;
const top = 40;
const captionHeight = 15;
/** Characters of a caption that fit in the width with any font. */
const captionMax = 130;
const colours = { scalebus: '#1f6feb', limit: '#57606a', other: '#a5b4c4' };

/** Draws the plot. Bars of one group share their scale; a value that is not positive has no bar. */
export function plotSvg(plot: Plot): string {
  const parts: string[] = [];
  let y = top;
  for (const group of plot.groups) {
    y += groupGap - gap;
    parts.push(text({ x: 8, y: y - 8, size: 13, weight: 'bold' }, group.title));
    const axis = axisOf(group);
    for (const { label, value, text: end } of group.bars) {
      const length = axis(value);
      const middle = y + barHeight - 4;
      parts.push(text({ x: labelWidth - 8, y: middle, size: 12, anchor: 'end' }, label));
      parts.push(
        `<rect x="${labelWidth}" y="${y}" width="${length.toFixed(1)}" height="${barHeight}" fill="${colourOf(label)}"/>`,
      );
      parts.push(text({ x: labelWidth + length + 6, y: middle, size: 12 }, end));
      y += barHeight + gap;
    }
  }
  for (const line of (plot.caption ?? []).flatMap(wrap)) {
    y += captionHeight;
    parts.push(text({ x: 8, y, size: 11 }, line));
  }
  const height = y + 12;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="sans-serif" role="img">`,
    `<title>${escapeXml(plot.title)}</title>`,
    `<rect width="${width}" height="${height}" fill="#ffffff"/>`,
    text({ x: 8, y: 24, size: 16, weight: 'bold' }, plot.title),
    ...parts,
    '</svg>',
    '',
  ].join('\n');
}

/** Text that is safe between tags and in attributes. */
export function escapeXml(raw: string): string {
  return raw.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;').replaceAll('"', '&quot;');
}

/** Breaks a line behind commas. */
function wrap(line: string): string[] {
  const rows: string[] = [];
  for (const part of line.split(/(?<=,) /)) {
    const row = rows.at(-1);
    if (row === undefined || row.length + part.length >= captionMax) rows.push(part);
    else rows[rows.length - 1] = `${row} ${part}`;
  }
  return rows;
}

interface TextStyle {
  readonly x: number;
  readonly y: number;
  readonly size: number;
  readonly weight?: 'bold';
  readonly anchor?: 'end';
}

function text({ x, y, size, weight, anchor }: TextStyle, content: string): string {
  const style = `${weight === undefined ? '' : ' font-weight="bold"'}${anchor === undefined ? '' : ' text-anchor="end"'}`;
  return `<text x="${x.toFixed(1)}" y="${y}" font-size="${size}" fill="#1f2328"${style}>${escapeXml(content)}</text>`;
}

function axisOf({ bars }: BarGroup): (value: number) => number {
  const room = width - labelWidth - valueWidth;
  const largest = Math.max(...bars.map(({ value }) => value).filter((value) => value > 0));
  return (value) => (value > 0 ? (value / largest) * room : 0);
}

function colourOf(label: string): string {
  if (label === 'scalebus') return colours.scalebus;
  return label.startsWith('limit') || label.startsWith('bare') ? colours.limit : colours.other;
}
