import assert from 'node:assert/strict';
import { createLogger } from '../../../src/base/logger.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';

describe('a pattern with a wildcard of another system', () => {
  let bus: ReturnType<typeof createLocalBus>;
  let warnings: string[];
  const ignore = (): void => undefined;

  beforeEach(() => {
    warnings = [];
    bus = createLocalBus({
      logger: createLogger((_, text, { pattern }) => void warnings.push(`${String(pattern)} ${text}`)),
    });
  });
  afterEach(() => bus.stop());

  it('is logged once with the right spelling, and still matches itself', () => {
    const subscription = bus.subscribe('/order/:id/paid', ignore);
    bus.subscribe('/order/:id/paid', ignore);
    bus.respond(['/stock', 'order.>'], ignore);
    subscription.update('/order/>');
    assert.equal(warnings.length, 3);
    assert.match(warnings[0] ?? '', /^\/order\/:id\/paid .* write \{id\}/);
    assert.match(warnings[1] ?? '', /^\/order\.> .* end with \*\*/);
    assert.match(warnings[2] ?? '', /^\/order\/> /);
    assert.equal(bus.publish('/order/:id/paid', 1).local, 1);
  });

  it('is not confused with an address, a time or a comparison', () => {
    bus.subscribe(['/mac/00:1a:2b', '/ip/::1', '/at/12:30', '/port/:8080', '/a->b', '/order.created', '/<b>'], ignore);
    assert.deepEqual(warnings, []);
  });
});
