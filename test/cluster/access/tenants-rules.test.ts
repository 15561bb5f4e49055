import assert from 'node:assert/strict';
import { TenantSite } from './tenant-site.js';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('the rule of a tenant', () => {
  it('fails an event that needs too much work, and counts it', async () => {
    const site = await TenantSite.start();
    const doubling = numbers(18).map((at) => `{ name: s${at + 1}, select: [s${at}, s${at}] }`);
    const cases = [
      ['select: "value.map(a, value.map(b, value.map(c, c))).size()", to: /b', numbers(70), /too-large/],
      [`steps: [{ name: s0, select: value }, ${doubling.join()}]`, 1, /too-large|overloaded/],
      ['steps: [{ forEach: value, steps: [{ forEach: value, to: /b }] }]', numbers(60), /overloaded/],
      ['steps: [{ forEach: value.l, to: /b }]', { l: numbers(20), s: 'a'.repeat(400_000) }, /overloaded/],
      [`steps: [{ forEach: value, to: /b, select: [${numbers(1000).join()}] }]`, numbers(400), /overloaded/],
    ] as const;
    for (const [index, [fields, value, code]] of cases.entries()) {
      const reply = await site.apply('admin@acme', `{ kind: rule, name: r${index}, from: /a/${index}, ${fields} }`);
      assert.equal(reply.status, 200, reply.text);
      await site.read('admin@acme', 'publish', { topic: `/a/${index}`, value });
      await site.plant.pass(500);
      const info = (await site.read('admin@acme', 'rules')).split(`"name":"r${index}"`)[1] ?? '';
      assert.match(info, /"failed":1\b/, fields);
      assert.match(info, code, fields);
    }
  });

  it('starts without an error if it joins the latest values', async () => {
    const site = await TenantSite.start();
    for (const name of ['first', 'second']) {
      await site.apply(
        'admin@acme',
        `{ kind: rule, name: ${name}, from: /a, with: { l: { latest: /x } }, to: /l, select: l }`,
      );
      await site.plant.pass(3000);
      assert.doesNotMatch(await site.read('admin@acme', 'rules'), /Expected/);
    }
  });
});
