/** What an editor shows for the options of the installed package. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describeField, listRows } from '../../scripts/option-tables.ts';
import { nodeFields } from '../../src/node/options/node-fields.ts';
import { describeOptions, openEditor } from './editor.ts';
import { installedFolder, installTimeoutMs } from './user-folder.ts';

/** The options of a node that declare a default, each with the text that the manual shows for it. */
const defaults = listRows(nodeFields, '')
  .map(({ name, field }) => ({ name, text: describeField(field).fallback }))
  .filter(({ text }) => text.startsWith('`'));
const callWith = (name: string): string =>
  `scalebus.createNode(${name.split('.').reduceRight((inner, key) => `{ ${key}: ${inner} }`, 'any')});`;

const program = `import * as scalebus from 'scalebus';
import * as testing from 'scalebus/testing';
import * as browser from 'scalebus/browser';
import * as nestjs from 'scalebus/nestjs';
import * as microservices from 'scalebus/nestjs/microservices';
scalebus.createNode({ drainMs: 5000 });
scalebus.createNode({ drain: '5s', rpc: { timeout: '1s' } });
scalebus.defineService('s', { version: '1.0.0', methods: {} });
(await scalebus.createNode().streams.define('s')).consumer('c', { ackWait: '1s' });
declare const any: any;
${defaults.map(({ name }) => callWith(name)).join('\n')}
`;

describe('the hover docs of options', function hover() {
  this.timeout(installTimeoutMs);
  let file: string;
  let editor: ReturnType<typeof openEditor>;

  before(async () => {
    const folder = await installedFolder();
    folder.write('hover.mts', program);
    file = join(folder.path, 'hover.mts');
    editor = openEditor(file);
  });
  after(() => editor.dispose());

  const textAt = (word: string): string =>
    editor
      .getQuickInfoAtPosition(file, program.indexOf(word))
      ?.documentation?.map(({ text }) => text)
      .join('') ?? '';
  const defaultsAt = (position: number): readonly string[] =>
    (editor.getQuickInfoAtPosition(file, position)?.tags ?? [])
      .filter(({ name }) => name === 'defaultValue')
      .map(({ text = [] }) => text.map((part) => part.text).join(''));

  it('are the same for both names of a duration option, also in a nested group', () => {
    assert.match(textAt('drainMs:'), /\w+ \w+/);
    assert.equal(textAt('drain:'), textAt('drainMs:'));
    assert.match(textAt('timeout:'), /\w+ \w+/);
  });

  it('show the same default as the manual', () => {
    assert.deepEqual(defaultsAt(program.indexOf('drain:')), ['`5s`']);
    assert.deepEqual(defaultsAt(program.indexOf('ackWait:')), ['`30s`']);
    const lacking = defaults.filter(({ name }) => {
      const call = callWith(name);
      return defaultsAt(program.indexOf(call) + call.indexOf(': any') - 1).length !== 1;
    });
    assert.ok(defaults.length > 30, `only ${defaults.length} defaults were found`);
    assert.deepEqual(lacking, []);
  });

  it('describe every option', () => {
    assert.match(textAt('methods:'), /\w+ \w+/);
    // These fields and their texts are those of NestJS, which this folder does not have.
    const ofNestjs = /^ScalebusAsyncOptions: (?:imports|inject|useFactory)$/;
    const options = [...describeOptions(editor, file)].filter(([path]) => !ofNestjs.test(path));
    assert.ok(options.length > 1000, `only ${options.length} options were found`);
    assert.deepEqual(
      options.filter(([, text]) => text === '').map(([path]) => path),
      [],
    );
  });
});
