import assert from 'node:assert/strict';
import ts from 'typescript';
import { toCode, toMarkdownTable } from './markdown-table.ts';
import { listSourceFiles, parseSourceFile } from './source-files.ts';

/** What a call of `declareCounter`, `declareGauge` or `declareHistogram` says. */
export interface MetricDeclaration {
  readonly name: string;
  readonly kind: string;
  readonly labels: readonly string[];
  readonly meaning: string;
}

/** The tables of the page, each with the folders of `src` whose metrics it has. */
const tables: Readonly<Record<string, readonly string[]>> = {
  process: ['io/metrics'],
  membership: ['cluster/membership'],
  links: ['cluster/link', 'io/transport', 'cluster/table'],
  access: ['cluster/access'],
  bus: ['cluster/bus'],
  calls: ['cluster/rpc', 'features/idempotency'],
  telemetry: ['host'],
  storage: ['io/storage'],
  edges: ['features/edge'],
  streams: ['state/streams'],
  history: ['features/history'],
  objects: ['features/objects'],
  placement: ['state/placement'],
  broker: ['features/broker'],
  registry: ['state/registry'],
  console: ['console'],
  resources: ['state/resources', 'host/secrets'],
  devices: ['features/devices'],
  rules: ['features/rules'],
  files: ['features/files'],
  rollouts: ['features/rollouts'],
  jobs: ['features/jobs', 'features/workers'],
  bridges: ['features/bridges'],
};

/** The generated parts of the page of metrics. */
export const metricTables: Readonly<Record<string, () => string>> = Object.fromEntries(
  Object.entries(tables).map(([name, folders]) => [name, () => createMetricTable(folders)]),
);

/** The metrics below a folder. Labels are types and explanations are comments, so they are read from the text. */
export function readMetricDeclarations(folder: string): readonly MetricDeclaration[] {
  return listSourceFiles(folder)
    .filter((path) => path.endsWith('-metrics.ts'))
    .flatMap((path) => findDeclarations(path, parseSourceFile(path)));
}

/** The metrics below a folder, except those of a subfolder that `tables` lists separately. */
function readOwnDeclarations(folder: string): readonly MetricDeclaration[] {
  const listedSeparately = Object.values(tables)
    .flat()
    .filter((other) => other.startsWith(`${folder}/`))
    .flatMap((other) => readMetricDeclarations(`src/${other}`));
  return readMetricDeclarations(`src/${folder}`).filter(({ name }) =>
    listedSeparately.every((one) => one.name !== name),
  );
}

function createMetricTable(folders: readonly string[]): string {
  const rows = folders
    .flatMap((folder) => readOwnDeclarations(folder))
    .map(({ name, kind, labels, meaning }) => {
      const labelled = labels.length === 0 ? '' : ` **Labels:** ${labels.map(toCode).join(', ')}.`;
      return [toCode(name), `*${kind}*. ${meaning}${labelled}`];
    });
  return toMarkdownTable(['name', 'description'], rows);
}

function findDeclarations(path: string, node: ts.Node): readonly MetricDeclaration[] {
  const call = ts.isPropertyAssignment(node) && ts.isCallExpression(node.initializer) ? node.initializer : undefined;
  const kind = /^declare(Counter|Gauge|Histogram)$/.exec(call?.expression.getText() ?? '')?.[1]?.toLowerCase();
  if (call === undefined || kind === undefined) {
    return node.getChildren().flatMap((child) => findDeclarations(path, child));
  }
  const [name, help] = call.arguments.map((given) => (ts.isStringLiteral(given) ? given.text : undefined));
  assert.ok(
    name !== undefined && help !== undefined,
    `${path}: write the name and the help of a metric as string literals`,
  );
  const labels = call.typeArguments?.[0]?.getText().match(/\w+/g) ?? [];
  return [{ name, kind, labels, meaning: toMeaning(help, node) }];
}

/** The help, and then the doc comment. A plain list of values continues the sentence that names their label. */
function toMeaning(help: string, node: ts.Node): string {
  const comment = ts.getTextOfJSDocComment(ts.getJSDocCommentsAndTags(node)[0]?.comment) ?? '';
  const sign = /, by \w+$/.test(help) && /^`[^:]*$/.test(comment) ? ':' : '.';
  return `${help}${sign} ${comment.replaceAll(/\s+/g, ' ')}`.trim();
}
