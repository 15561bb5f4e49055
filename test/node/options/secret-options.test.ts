import assert from 'node:assert/strict';
import { createNode } from '../../../src/node/create-node.ts';
import { read } from '../../../src/config/read.ts';
import { consoleFields } from '../../../src/console/console-options.ts';

const checkConsoleOptions = (options: object): unknown => read(consoleFields, options, { ownerName: 'createConsole' });

describe('options with secrets', () => {
  it('are not shown when they have the wrong type', () => {
    const ofNode: object[] = [{ tls: '4711' }, { accounts: 'a=4711' }, { accounts: { a: 4711 } }, { edge: '4711' }];
    for (const options of ofNode) assert.throws(() => createNode(options), hidesSecret);
    for (const options of [{ tls: '4711' }, { users: 'a=4711' }, { users: { a: 4711 } }]) {
      assert.throws(() => checkConsoleOptions(options), hidesSecret);
    }
  });

  it('need a password for each user of a console', () => {
    for (const anna of ['', 1234, undefined, {}, { password: '' }, { pasword: 'secret' }]) {
      assert.throws(() => checkConsoleOptions({ users: { anna } }), /option users\.anna\b.*give a password/);
    }
  });
});

function hidesSecret({ message }: Error): boolean {
  return message.startsWith('[invalid-options]') && !message.includes('4711');
}
