import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import { configFields } from '../../src/cli/config-fields.ts';
import { loadDocumentKinds } from '../../src/cli/file-schemas.ts';
import type { Field, FieldPath } from '../../src/config/field.ts';
import { read } from '../../src/config/read.ts';
import { consoleFields } from '../../src/console/console-options.ts';
import { finishNow } from '../../src/base/time/slices.ts';
import { nodeFields } from '../../src/node/options/node-fields.ts';
import { hideSecrets } from '../../src/state/resources/api/hide-secrets.ts';
import { listSecrets, plant } from './declared-secrets.ts';

/** Each is too short or malformed for some fields, and errors like to quote what they refuse. A single word would be the name of a host. */
const values = ['S3CRET!', 'other://ann:S3CRET@db.test/S3CRET?key=S3CRET'];

function describeFaults(field: Field, given: unknown): string {
  try {
    read(field, given, { from: 'file' });
    return '';
  } catch (error) {
    return inspect(error, { depth: 8 });
  }
}

/** The paths of the secrets that `show` gives away. */
function findShown(field: Field, show: (given: unknown) => string): readonly string[] {
  const isShown = (path: FieldPath): boolean => values.some((value) => show(plant(path, value)).includes('S3CRET'));
  return listSecrets(field)
    .filter(isShown)
    .map((path) => path.join('.'));
}

describe('every field that is declared as a secret', () => {
  it('is hidden in a resource, and in the errors about it @slow', async () => {
    const found: string[] = [];
    for (const [kind, { fields }] of await loadDocumentKinds()) {
      found.push(...listSecrets(fields).map((path) => `${kind} ${path.join('.')}`));
      const show = (given: unknown): string =>
        finishNow(hideSecrets(JSON.stringify(given), fields)) + describeFaults(fields, given);
      assert.deepEqual(findShown(fields, show), [], kind);
    }
    for (const one of ['account password', 'rule steps.0.http.headers.*', 'mqtt-broker logins.0.database']) {
      assert.ok(found.includes(one), one);
    }
  });

  it('appears in no error about the options of a node, a console or a config file', () => {
    for (const fields of [nodeFields, consoleFields, configFields]) {
      assert.notDeepEqual(listSecrets(fields), []);
      assert.deepEqual(
        findShown(fields, (given) => describeFaults(fields, given)),
        [],
      );
    }
  });
});
