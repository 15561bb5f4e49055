import assert from 'node:assert/strict';
import { describeLosses } from '../../../src/state/resources/api/describe-losses.ts';
import { applyOfTenant } from '../../../src/state/resources/tenant-calls.ts';

describe('the message about data loss', () => {
  it('offers a rollback only to operators', () => {
    const change = { id: 'stream/tenant--acme.s', action: 'changed', deletes: ['records'], undoUntilMs: 1 } as const;
    const { changes } = applyOfTenant.output({ revision: 2, changes: [change] }, 'acme') ?? assert.fail();
    assert.match(describeLosses(change).join(), /; a rollback within a day/);
    assert.match(changes.flatMap((one) => describeLosses(one)).join(), /; applying the earlier limits within a day/);
  });
});
