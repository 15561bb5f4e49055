/** What an editor shows for the options of the installed package. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describeOptions, openEditor } from './editor.js';
import { installedFolder, installTimeoutMs } from './user-folder.js';

const program = `import * as scalebus from 'scalebus';
import * as testing from 'scalebus/testing';
import * as browser from 'scalebus/browser';
import * as nestjs from 'scalebus/nestjs';
import * as microservices from 'scalebus/nestjs/microservices';
scalebus.createNode({ drainMs: 5000 });
scalebus.createNode({ drain: '5s', rpc: { timeout: '1s' } });
`;

describe('the hover texts of options', function hover() {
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

  it('are the same under both names of a time, also in a group', () => {
    const textAt = (word: string): string =>
      editor
        .getQuickInfoAtPosition(file, program.indexOf(word))
        ?.documentation?.map(({ text }) => text)
        .join('') ?? '';
    assert.match(textAt('drainMs:'), /\w+ \w+/);
    assert.equal(textAt('drain:'), textAt('drainMs:'));
    assert.match(textAt('timeout:'), /\w+ \w+/);
  });

  it('are there for every option', () => {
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
