import assert from 'node:assert/strict';
import { loadCommands } from '../../src/cli/add-commands.ts';
import { operations as ofConsole } from '../../src/console/operations.ts';
import { toRoutes } from '../../src/console/route.ts';
import { loadOperations } from '../../src/node/all-operations.ts';
import { describePermissions } from '../../src/host/operations/operation.ts';

const heading = '## Endpoints\n';

/** Keeps the start of the page, and writes its tables. Throws if a command has neither an endpoint nor a reason for that. */
export async function createHttpReference(page: string): Promise<string> {
  const routes = toRoutes([...ofConsole, ...(await loadOperations())]).toSorted((left, right) =>
    left.path < right.path ? -1 : 1,
  );
  const commands = new Map(
    (await loadCommands()).flatMap((one) =>
      one.kind === 'command' ? [[nameOf(one.usage), one.whyNoEndpoint] as const] : [],
    ),
  );
  const withAddress = new Set<string>();
  const rows = routes.map(({ operation }) => {
    const { http, summary, differs, cli, commands: named = [] } = operation;
    const names = [...(cli === undefined ? [] : [nameOf(cli.usage)]), ...named];
    for (const name of names) {
      assert.ok(commands.has(name), `${http} names the command ${name}, which does not exist`);
      withAddress.add(name);
    }
    const needs = describePermissions(operation) ?? 'depends on the input';
    const purpose = differs === undefined ? summary : `${summary} (${differs})`;
    return toRow(`\`${http}\``, purpose, needs, names.map((name) => `\`${name}\``).join(', '));
  });
  const others = [...commands]
    .filter(([name]) => !withAddress.has(name))
    .map(([name, why]) =>
      toRow(`\`${name}\``, why ?? assert.fail(`give the command ${name} an endpoint, or noAddress`)),
    );
  return `${page.slice(0, page.indexOf(heading))}${heading}
<!-- \`npm run operations\` writes the rest of this page from the \`operations.ts\` files. -->

| endpoint | purpose | permission | command |
|---|---|---|---|
${rows.join('')}
## Only on the command line

These commands need no node, or they load code, write files or connect to any address that they are given. That needs a shell or the key of the cluster.
Over HTTP, only resources and rules can name other servers, and [their permissions](../guide/console.md#who-may-use-it) are for administrators.

| command | why it has no endpoint |
|---|---|
| \`node\` | It starts a process. |
${others.join('')}`;
}

function nameOf(usage: string): string {
  return usage.replace(/ [<[].*/, '');
}

function toRow(...cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |\n`;
}
