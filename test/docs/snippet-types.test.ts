/** The examples of the documents as the compiler of a user sees them. Those marked `run` are run by an integration test as well. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type Block, findAllBlocks, findDocuments } from './snippets.ts';

const blocks = findDocuments().flatMap(findAllBlocks);
const snippets = blocks.filter(({ info }) => /^ts\b/.test(info));

describe('the code blocks in the docs', () => {
  it('are of a kind that a test checks', () => {
    const kinds = /^(ts run(=\S+)?|ts check|js load|text( of=\S+)?|sh|yaml( part| foreign| registry)?|java|)$/;
    // Tests among those with servers run the programs and files of these pages.
    const run =
      /\/(?:(?:write-a-device|workers)\.md:\d+ python|languages\.md:\d+ (?:python|go|js)|opc-ua\.md:\d+ json)$/;
    const others = blocks.filter(({ place, info }) => !run.test(`${place} ${info}`));
    assert.deepEqual(
      others.filter(({ info }) => !kinds.test(info)).map(({ place, info }) => `${place} ${info}`),
      [],
    );
    assert.ok(snippets.length > 30);
  });

  it('compile in a strict project, where a mistake would not @slow', async function compile() {
    this.timeout(120_000);
    const mistake = {
      place: 'a mistake',
      name: undefined,
      text: "import { createNode } from 'scalebus';\ncreateNode({ nmae: 'x' });",
    };
    const faults = await faultsOf([...snippets, mistake]);
    assert.deepEqual(
      faults.filter((fault) => !fault.startsWith('a mistake')),
      [],
    );
    assert.match(faults.join(), /^a mistake .*nmae/);
  });
});

/** Faults of texts as files of one project that has the package installed. */
async function faultsOf(texts: readonly Omit<Block, 'info'>[]): Promise<string[]> {
  const { API } = await import('typescript-native/sync');
  const compiler = new API();
  const folder = resolve(mkdtempSync('test/programs-'));
  try {
    for (const [index, { text }] of texts.entries()) writeFileSync(join(folder, `${index}.ts`), text);
    // The files of a tutorial import each other by their names.
    for (const { name, text } of texts) if (name?.endsWith('.mts') === true) writeFileSync(join(folder, name), text);
    // Examples name this library, and the project does not have it.
    writeFileSync(join(folder, 'guests.d.ts'), "declare module 'prom-client';");
    const config = {
      extends: '../../tsconfig.json',
      compilerOptions: {
        rootDir: '../..',
        // The README shows a file of this example, which imports its neighbour.
        rootDirs: ['.', '../../examples/charging'],
        isolatedDeclarations: false,
        erasableSyntaxOnly: false,
        noUnusedLocals: false,
        noPropertyAccessFromIndexSignature: false,
      },
      include: ['*.ts'],
    };
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config));
    const { fileNames, options, errors } = compiler.parseConfigFile(join(folder, 'tsconfig.json'));
    const program = compiler.createProgram(fileNames, options);
    // Only the examples: the command would also check all sources that they import, which `npm run types` does.
    return [
      ...errors,
      ...program.getProgramDiagnostics(),
      ...program.getSyntacticDiagnostics(fileNames),
      ...program.getSemanticDiagnostics(fileNames),
      ...program.getDeclarationDiagnostics(fileNames),
    ].map(({ fileName = '', startPosition, code, text }) => {
      const place = texts[Number.parseInt(basename(fileName), 10)]?.place ?? fileName;
      return `${place} +${(startPosition?.line ?? 0) + 1}: TS${code}: ${text}`;
    });
  } finally {
    compiler.close();
    rmSync(folder, { recursive: true });
  }
}
