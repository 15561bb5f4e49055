import assert from 'node:assert/strict';
import { type } from 'arktype';
import * as v from 'valibot';
import * as z from 'zod';
import { decodeWith, filterWith, type StandardSchema } from '../../src/cluster/bus/schema.ts';
import { filterValue } from '../../src/cluster/rpc/serving/schema-check.ts';

const hash = 'hash-of-ann';
const user = z.object({ name: z.string() });
const row = { name: 'Ann', hash };
const ann = { name: 'Ann' };

class Entity {
  readonly #name = 'Ann';
  readonly hash = hash;
  get name(): string {
    return this.#name;
  }
}

class Money {
  readonly #cents: number | undefined;
  constructor(cents?: number) {
    this.#cents = cents;
  }
  get cents(): number | undefined {
    return this.#cents;
  }
}

let lastId = 0;
const id = z.number().default(() => (lastId += 1));
const renamed = z.object({ user_name: z.string().optional() }).transform(({ user_name }) => ({ name: user_name }));
const day = new Date(0);

const cases: Record<string, [schema: StandardSchema, given: unknown, sent: unknown]> = {
  zod: [user, row, ann],
  valibot: [v.object({ users: v.array(v.object({ name: v.string() })) }), { users: [row], hash }, { users: [ann] }],
  arktype: [type({ '+': 'delete', name: 'string' }), row, ann],
  'nested objects and arrays': [z.object({ all: z.array(user) }), { all: [row, ann, row] }, { all: [ann, ann, ann] }],
  records: [z.record(z.string(), user), { 7: row }, { 7: ann }],
  maps: [z.map(z.number(), user), new Map([[7, row]]), new Map([[7, ann]])],
  sets: [z.set(user), new Set([row]), new Set([ann])],
  unions: [z.union([z.object({ hash: z.number() }), user]), row, ann],
  'converted fields, which stay unconverted': [
    z.object({ cents: z.number().transform((euros) => euros * 100), at: z.coerce.date(), day: z.date() }),
    { cents: 2, at: '2030-01-31', day, hash },
    { cents: 2, at: '2030-01-31', day },
  ],
  'generated defaults, which the receiver fills in': [user.extend({ id }), row, ann],
  'a transform that renames an optional field': [renamed, { user_name: 'Ann', hash }, { user_name: 'Ann' }],
  'a rename beside a generated default': [
    z.object({ id, owner: user }).transform((value) => ({ id: value.id, by: value.owner })),
    { owner: row, hash },
    { owner: ann },
  ],
  'an optional field that a generated part depends on': [
    z.object({ prefix: z.string().optional() }).transform(({ prefix = 'x' }) => ({ id: `${prefix}-${(lastId += 1)}` })),
    { prefix: 'order', hash },
    { prefix: 'order' },
  ],
  'a transform to a string': [user.transform(({ name }) => name), row, ann],
  'a transform that reorders': [z.array(user).transform((all) => all.slice(1)), [row, row], [ann, ann]],
  'a transform that throws for a missing field': [
    z.object({ text: z.string().optional() }).transform(({ text }) => JSON.parse(text ?? '') as unknown),
    { text: '1', hash },
    { text: '1' },
  ],
  'an instance with getters': [user, new Entity(), ann],
  'an instance whose toJSON decides': [user, { toJSON: () => row, ...row }, ann],
};

describe('the filter of a schema', () => {
  for (const [name, [schema, given, sent]] of Object.entries(cases)) {
    it(`removes unlisted fields with ${name}`, () => {
      assert.deepEqual(filterWith(schema)(given), sent);
      assert.doesNotThrow(() => decodeWith(schema)(sent));
      assert.deepEqual(row, { name: 'Ann', hash });
    });
  }

  it('returns the value itself if the schema keeps or needs all of it', () => {
    const kept: [StandardSchema, unknown][] = [
      [z.object({ all: z.array(user), day: z.date() }), { all: [ann], day }],
      [z.looseObject({ name: z.string() }), row],
      [type({ name: 'string' }), row],
      [z.object({ any: z.unknown() }), { any: row }],
      [z.instanceof(Entity).transform(({ name }) => ({ name })), new Entity()],
      [z.object({ cents: z.number().optional() }).transform(({ cents }) => new Money(cents)), { cents: 5 }],
    ];
    for (const [schema, value] of kept) assert.equal(filterWith(schema)(value), value);
  });

  it('validates once if nothing is removed, and twice if something is', () => {
    let count = 0;
    const filter = filterWith(z.preprocess((value) => ((count += 1), value), user));
    const counts = [ann, row].map((value) => {
      count = 0;
      filter(value);
      return count;
    });
    assert.deepEqual(counts, [1, 2]);
  });

  it('removes a field from one variant of a union, although another one needs it', () => {
    const login = z.object({ kind: z.literal('login'), hash: z.string() }).transform((one) => ({ proof: one.hash }));
    const filter = filterWith(z.union([login, user]));
    assert.deepEqual([filter({ kind: 'login', hash }), filter(row)], [{ kind: 'login', hash }, ann]);
  });

  it('works with an asynchronous schema', async () => {
    const schema = user.transform(({ name }) => Promise.resolve({ title: name }));
    assert.deepEqual(await filterValue(schema, row, 'input'), ann);
  });
});
