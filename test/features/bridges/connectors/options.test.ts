import assert from 'node:assert/strict';
import { DocumentCursor } from '../../../../src/config/document-cursor.ts';
import { httpFields } from '../../../../src/features/bridges/connectors/options.ts';
import { createFileTools } from '../../../../src/features/bridges/file-tools.ts';
import { SettingsGroup } from '../../../../src/features/bridges/file/settings-group.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the fields of an HTTP bridge', () => {
  it('use the whole attached file as signing secret, and strip the line break from a header', async () => {
    const values = { secret: 'the key\n', headers: { token: 'the token\n' } };
    const typed = { secret: 'key.txt', headers: { token: 'token.txt' } };
    const tools = createFileTools(new Simulator({ seed: 1 }), {}, true);
    const { secret, headers } = new SettingsGroup(new DocumentCursor(values, [], typed), {
      ...tools,
      options: { from: 'file' },
    }).parseGroup(httpFields);
    assert.deepEqual([await secret?.(), await headers?.['token']?.()], ['the key\n', 'the token']);
  });
});
