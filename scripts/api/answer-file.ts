import assert from 'node:assert/strict';
import ts from 'typescript';
import { TypeSchemas } from './type-schemas.js';

const source = 'scripts/api/answer-types.ts';

/** The file with the schemas of the console's answers. */
export const answerFile = 'src/console/answer-schemas.ts';

/** What `answerFile` must contain. */
export function createAnswerFile(): string {
  const program = ts.createProgram([source], {
    strict: true,
    module: ts.ModuleKind.NodeNext,
    lib: ['lib.esnext.d.ts'],
    types: [],
  });
  const checker = program.getTypeChecker();
  const list = program.getSourceFile(source)?.statements.find(ts.isInterfaceDeclaration);
  assert.ok(list !== undefined, `${source} has no interface`);
  const schemas = new TypeSchemas(checker);
  const answers = checker
    .getTypeAtLocation(list)
    .getProperties()
    .map((one) => [`/api/${one.name}`, schemas.convert(checker.getTypeOfSymbol(one))] as const);
  return [
    `// \`npm run openapi\` writes this file from ${source}.\n`,
    toTable('answerSchemas', 'The JSON Schema of the answer of each address.', answers),
    toTable('namedSchemas', 'The schemas that answers refer to.', [...schemas.named]),
  ].join('\n');
}

function toTable(name: string, comment: string, rows: readonly (readonly [string, object])[]): string {
  const lines = rows.map(([key, schema]) => `  "${key}": ${JSON.stringify(schema)},\n`).toSorted();
  return `/** ${comment} */\nexport const ${name}: Readonly<Record<string, object>> = {\n${lines.join('')}};\n`;
}
