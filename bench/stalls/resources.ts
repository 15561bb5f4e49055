/** Rules, products and patterns at their limits. */
import assert from 'node:assert/strict';
import { readField } from '../../src/base/errors.ts';
import { askApi, awaitTopic, key, type MeasuredNode, type Rig } from './rig.ts';

export async function rules(rig: Rig, node: MeasuredNode): Promise<void> {
  const rule = (name: string, rest: string): string => `kind: rule\nname: ${name}\nfrom: /in/${name}\n${rest}`;
  const lines = (length: number, make: (at: number) => string): string => `${rig.list(length, make).join('\n')}\n`;
  const wide = (fields: number): string =>
    rule('wide', `to: /hall/wide\nselect:\n${lines(fields, (at) => `  f${at}: value.a + ${at}`)}`);
  const events = rig.list(1000, () => ({ topic: '/in/wide', value: { a: 1 } }));
  await rig.measure('check a rule of 60 kB', async () => {
    assert.deepEqual(readField(JSON.parse(await askApi(node, 'rules/check', { text: wide(2500) })), 'faults'), []);
  });
  await rig.measure('try it with 1,000 events', async () => {
    assert.match(await askApi(node, 'rules/try', { text: wide(2500), events }), /"kind":"output"/);
  });
  const run = (name: string, text: string) => async () => {
    await askApi(node, 'resources/apply', { text });
    await awaitTopic(node, `/hall/${name}`, () => askApi(node, 'publish', { topic: `/in/${name}`, value: { a: 1 } }));
  };
  await rig.measure('apply and run a rule of 10,000 expressions', run('wide', wide(10_000)));
  const named = lines(200, (at) => `  - { name: n${at}, select: value.a }`);
  const steps = `steps:\n${named}  - to: /hall/steps\n${lines(4000, (at) => `  - { if: n0 > ${at + 1}, to: /out }`)}`;
  await rig.measure('the same with 4,000 steps and 200 names', run('steps', rule('steps', steps)));
  await rig.measure('show that rule', async () =>
    assert.match(await askApi(node, 'rules/info?name=steps'), /steps\.2/),
  );
  const template = (length: number): string => {
    const command = `{ product: p, name: c, device: '${'{value.a}'.repeat(length)}' }`;
    return rule('template', `steps:\n  - to: /hall/template\n  - command: ${command}\n`);
  };
  await rig.measure('the same with a template of 4,000 expressions', run('template', template(rig.count(4000))));
  // A smoke run needs this size too, because a smaller rule fits.
  await rig.measure('refuse a rule that does not fit into the heap', async () => {
    assert.match(await askApi(node, 'resources/apply', { text: template(30_000) }, 400), /of the heap/);
  });
}

export async function products(rig: Rig, node: MeasuredNode): Promise<void> {
  const properties = (length: number, indent: string): string =>
    rig.list(length, (at) => `${indent}p${at}: { type: number, min: 0 }\n`).join('');
  const head = 'kind: product\nname: wide\n';
  await rig.measure('check a product of 1,000 properties', () =>
    askApi(node, 'products/check', { text: `${head}properties:\n${properties(1000, '  ')}` }),
  );
  const list = <Item>(make: (name: string) => Item): Item[] => rig.list(12_000, (at) => make(`p${at}`));
  const model = (json: object): string => `model: '${JSON.stringify(json)}'\n`;
  const bodies = {
    '8,000 properties': `properties:\n${properties(8000, '  ')}`,
    'one property of 8,000 fields': `properties:\n  one:\n${properties(8000, '    ')}`,
    '12,000 properties of JetLinks': model({
      properties: list((id) => ({ id, valueType: { type: 'float', min: 0 } })),
    }),
    'the same of Aliyun': model({ properties: list((identifier) => ({ identifier, dataType: { type: 'float' } })) }),
    'the same in DTDL': model({
      '@id': 'dtmi:wide;1',
      '@type': 'Interface',
      contents: list((name) => ({ '@type': 'Telemetry', name, schema: 'double' })),
    }),
  };
  for (const [name, body] of Object.entries(bodies)) {
    await rig.measure(`apply ${name}`, () => askApi(node, 'resources/apply', { text: head + body }));
  }
}

/** Each pattern has 256 alternatives. A document of a tenant can have three with five segments, and none with 27. */
export async function patterns(rig: Rig, node: MeasuredNode): Promise<void> {
  const wide = (name: string, length: number): string[] => {
    const rest = length > 3 ? `/*${'/level'.repeat(21)}` : '';
    return Array.from({ length }, (_, at) => `/${name}${at}${'/a,b,c,d'.repeat(4)}${rest}`);
  };
  const apply = (documents: readonly object[], status?: number): Promise<string> =>
    askApi(node, 'resources/apply', { text: documents.map((one) => JSON.stringify(one)).join('\n---\n') }, status);
  const tenant = 'acme';
  const rule = (name: string, length: number): object => ({ kind: 'rule', name, from: wide(name, length), to: '/out' });
  const stream = (name: string, length: number): object => ({ kind: 'stream', name, topics: wide(name, length) });
  await apply([{ kind: 'tenant', name: tenant }]);
  for (const [kind, make] of Object.entries({ rule, stream })) {
    await rig.measure(`apply ${kind}s of a tenant with 768 patterns each`, () =>
      apply(rig.list(4, (at) => ({ ...make(`${kind}${at}x`, 3), tenant }))),
    );
    await rig.measure(`refuse a ${kind} of a tenant with 15,360`, async () => {
      assert.match(await apply([{ ...make('wide', 60), tenant }], 400), /use wildcards/);
    });
    await rig.measure(`apply a ${kind} of an operator with 2,560`, () => apply([make(`own${kind}`, rig.count(10))]));
  }
  await rig.measure('change a role of 100 accounts that has 25,600', async () => {
    const role = (name: string): object => ({ kind: 'role', name: 'r', tenant, subscribe: wide(name, rig.count(100)) });
    const accounts = rig.list(100, (at) => ({ kind: 'account', name: `u${at}`, tenant, key, roles: ['r'] }));
    await apply([role('before'), ...accounts]);
    await apply([role('after')]);
  });
}
