import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNode } from '../../src/node/create-node.ts';
import { supervise } from '../../src/node/processes/supervise.ts';

describe('a data directory, when the option processes is added or removed', () => {
  let root: string;

  beforeEach(() => void (root = mkdtempSync(join(tmpdir(), 'scalebus-processes-'))));
  afterEach(() => rmSync(root, { recursive: true }));

  async function runNode(data: string): Promise<void> {
    const node = createNode({ data, port: 0, seeds: [], logger: false });
    try {
      await node.start();
    } finally {
      await node.stop();
    }
  }

  /** With an aborted signal, the supervisor checks its options and forks nothing. */
  const checkProcesses = (): Promise<void> => supervise(2, { data: root, logger: false }, AbortSignal.abort());

  it('is refused by a single node, and left unchanged, if it has the data of processes', async () => {
    await runNode(join(root, '1'));
    await assert.rejects(runNode(root), { code: 'invalid-options', message: /SCALEBUS_PROCESSES=auto/ });
    assert.deepEqual(readdirSync(root), ['1']);
    await checkProcesses();
  });

  it('is refused by processes if it has the data of a single node, which belongs in the first subdirectory', async () => {
    await runNode(root);
    await assert.rejects(checkProcesses(), { code: 'invalid-options', message: /move its contents to .*1$/ });
  });

  it('still serves a single node if it has both, and nobody is advised to move one onto the other', async () => {
    await runNode(root);
    await runNode(join(root, '1'));
    await runNode(root);
    await assert.rejects(checkProcesses(), {
      code: 'invalid-options',
      message: /^(?!.*move its contents).*move everything except the numbered subdirectories aside/,
    });
  });
});
