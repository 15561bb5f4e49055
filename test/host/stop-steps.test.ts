import assert from 'node:assert/strict';
import { ClusterError } from '../../src/base/errors.ts';
import { StopSteps } from '../../src/host/stop-steps.ts';

describe('stop steps', () => {
  it('all run even if some fail, and name the failed ones at the end', async () => {
    const logged: unknown[] = [];
    const logger = {
      error: (_text: string, fields?: object) => void logged.push(fields && 'partName' in fields && fields.partName),
      warn: () => undefined,
      info: () => undefined,
      debug: () => undefined,
    };
    const steps = new StopSteps(logger);
    const done: string[] = [];
    const cause = new ClusterError('protocol', 'it was odd', { details: 1 });
    await steps.step('bus', () => {
      throw cause;
    });
    await steps.step('rpc', async () => void done.push('rpc'));
    await steps.step('links', () => Promise.reject(new TypeError('no function')));
    await steps.step('door', () => void done.push('door'));
    assert.deepEqual(
      [done, logged],
      [
        ['rpc', 'door'],
        ['bus', 'links'],
      ],
    );
    assert.throws(() => steps.assertAllEnded(), {
      code: 'protocol',
      message: '[protocol] the node has stopped, but these parts failed to stop: bus, links: it was odd',
      details: 1,
      cause,
    });
  });

  it('report nothing when all succeed', async () => {
    const steps = new StopSteps({
      error: () => assert.fail(),
      warn: () => undefined,
      info: () => undefined,
      debug: () => undefined,
    });
    await steps.step('bus', () => undefined);
    assert.doesNotThrow(() => steps.assertAllEnded());
  });
});
