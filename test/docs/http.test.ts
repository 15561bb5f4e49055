import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import { answerFile, createAnswerFile } from '../../scripts/api/answer-file.js';
import { buildCommands } from '../../src/cli/commands.js';
import { answerSchemas } from '../../src/console/answer-schemas.js';
import type { Route } from '../../src/console/route.js';
import { allRoutes } from '../../src/console/routes/all-routes.js';
import { serveConsole } from '../../src/console/console-service.js';
import { auditedMethods } from '../../src/node/guests/guest-audit.js';
import { productRoutes } from '../../src/console/product-routes.js';
import { SimCluster } from '../../src/testing/sim-cluster.js';
import { FakeGuest, KeptTerminal } from '../cli/cli-fixture.js';

function namesOf({ commands }: Command, prefix = ''): readonly string[] {
  return commands.flatMap((one) =>
    one.commands.length > 0 ? namesOf(one, `${prefix}${one.name()} `) : prefix + one.name(),
  );
}

describe('the reference of the HTTP interface', function reference() {
  this.timeout(180_000);
  const page = readFileSync('docs/reference/http.md', 'utf8');
  const addresses: readonly string[] = page.match(/(?:GET|POST) \/api\/[^`]+/g) ?? [];
  let routes: ReadonlyMap<string, Route>;
  before(async () => {
    const node = await new SimCluster(1, ['a']).start('a');
    const all = [...allRoutes({ node, clock: node.parts.clock, ...serveConsole(node) }), ...productRoutes];
    routes = new Map(all.map((route) => [`${route.method} ${route.path}`, route]));
  });

  it('gives each command an address that exists, or the reason why it has none', () => {
    const listed = Array.from(page.matchAll(/^\| (`[^|]*`) \| (?:`GET |`POST |It )/gm), ([, cell = '']) =>
      cell.replaceAll('`', '').split(', '),
    );
    const program = buildCommands({ terminal: new KeptTerminal(), connect: () => Promise.resolve(new FakeGuest()) });
    assert.deepEqual(listed.flat().toSorted(), namesOf(program).toSorted());
    assert.deepEqual(
      addresses.filter((address) => !routes.has(address)),
      [],
    );
  });

  it('has no change that is audited over HTTP only', () => {
    // The command line reports these two itself.
    const actions = new Set([
      'registry/put',
      'registry/delete',
      ...Array.from(auditedMethods.values(), ([action]) => action),
    ]);
    const changes = addresses
      .flatMap((address) => routes.get(address) ?? [])
      .filter(({ method, area, isTrial }) => method === 'POST' && area !== 'own' && isTrial !== true);
    assert.ok(changes.length > 20);
    assert.deepEqual(
      changes.map(({ path }) => path.slice('/api/'.length)).filter((action) => !actions.has(action)),
      [],
    );
  });

  it('has a schema for each answer, made from the types of today @slow', () => {
    assert.deepEqual(Object.keys(answerSchemas).toSorted(), Array.from(routes.values(), ({ path }) => path).toSorted());
    assert.ok(readFileSync(answerFile, 'utf8') === createAnswerFile(), 'run npm run openapi');
  });
});
