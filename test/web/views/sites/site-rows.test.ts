import assert from 'node:assert/strict';
import { isOfSite, toSiteRows, toTotalDevice } from '../../../../web/views/sites/site-rows.ts';

describe('the sites that the operator sees', () => {
  it('keep the devices, alarms and totals of each tenant separate', () => {
    const devices = ['m/a', 'tenant--acme.m/a'].map(
      (device) => ({ device, state: 'online', labels: { site: 'north' } }) as const,
    );
    const alarm = { rule: 'tenant--acme.r', key: 'north' };
    assert.deepEqual(
      toSiteRows(devices, 'site').map((row) => [
        row.site,
        toTotalDevice('site', row.site),
        isOfSite(alarm, undefined, 'site', row),
      ]),
      [
        ['north', 'site/north', false],
        ['tenant--acme.north', 'tenant--acme.site/north', true],
      ],
    );
  });
});
