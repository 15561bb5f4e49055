import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import ts from 'typescript';
import { loadOperations } from '../../src/node/all-operations.ts';
import { createHttpReference } from './http-reference.ts';
import { TypeSchemas } from './type-schemas.ts';

const notice = '// `npm run operations` writes this file from the `operations.ts` files.\n';
const reference = 'docs/reference/http.md';

/** The files that follow from the operations, with what each must contain. Later ones need earlier ones. */
export const generatedFiles: ReadonlyMap<string, () => string | Promise<string>> = new Map<
  string,
  () => string | Promise<string>
>([
  ['web/data/known-operations.ts', createKnownOperations],
  ['src/console/response-schemas.ts', createAnswerSchemas],
  ['src/node/guests/audited-methods.ts', createAuditedMethods],
  [reference, () => createHttpReference(readFileSync(reference, 'utf8'))],
]);

function createKnownOperations(): string {
  const files = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .map((path) => path.replaceAll('\\', '/'))
    .filter((path) => path.endsWith('/operations.ts'))
    .toSorted();
  return [
    notice,
    ...files.map((path) => `import type { operations as ${nameOf(path)} } from '../../src/${path}';\n`),
    '\n/** Every operation and command, with its types. */\nexport type KnownOperation =',
    ...files.map((path) => `\n  | (typeof ${nameOf(path)})[number]`),
    ';\n',
  ].join('');
}

function nameOf(path: string): string {
  return `${path.split('/').at(-2)}List`;
}

function createAnswerSchemas(): string {
  const source = 'web/data/addresses.ts';
  const { options } = ts.convertCompilerOptionsFromJson(
    JSON.parse(readFileSync('tsconfig.base.json', 'utf8')).compilerOptions,
    '.',
  );
  const program = ts.createProgram([source], options);
  const checker = program.getTypeChecker();
  const list = program
    .getSourceFile(source)
    ?.statements.filter(ts.isTypeAliasDeclaration)
    .find(({ name }) => name.text === 'Answers');
  assert.ok(list !== undefined, `${source} has no type Answers`);
  const schemas = new TypeSchemas(checker);
  const answers = checker
    .getTypeAtLocation(list)
    .getProperties()
    .map((one) => [`/api/${one.name}`, schemas.convert(checker.getTypeOfSymbol(one))] as const);
  return [
    notice,
    toTable('answerSchemas', 'The JSON Schema of the answer of each address.', answers),
    toTable('namedSchemas', 'The schemas that answers refer to.', [...schemas.named]),
  ].join('\n');
}

async function createAuditedMethods(): Promise<string> {
  const rows = (await loadOperations()).flatMap((entry) =>
    entry.kind === 'operation' && entry.wire !== undefined && entry.audit !== undefined
      ? [`  ["${entry.wire.service.name}/${entry.wire.name}", ${JSON.stringify(entry.audit)}],\n`]
      : [],
  );
  return [
    notice,
    "import type { AuditRule } from '../../host/operations/audit-rule.ts';\n\n",
    '/** The built-in methods that change something. A node records its guests by this table, and so loads no operation. */\n',
    `export const auditedMethods = new Map<string, AuditRule>([\n${rows.toSorted().join('')}]);\n`,
  ].join('');
}

function toTable(name: string, comment: string, rows: readonly (readonly [string, object])[]): string {
  const lines = rows.map(([key, schema]) => `  "${key}": ${JSON.stringify(schema)},\n`).toSorted();
  return `/** ${comment} */\nexport const ${name}: Readonly<Record<string, object>> = {\n${lines.join('')}};\n`;
}
