import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { compareVersions, describeVersion } from '../../../src/host/operations-service/version-checks.ts';
import { versionTag } from '../../../src/host/node-version.ts';

function compare(...nodes: readonly (readonly [node: string, version: string])[]): string {
  const { result, text } = compareVersions(nodes.map(([node, version]) => ({ node, tags: { [versionTag]: version } })));
  return `${result} ${text}`;
}

describe('the version check', () => {
  it('warns about a Node.js that package.json does not allow', () => {
    const { engines } = JSON.parse(readFileSync('package.json', 'utf8')) as { engines: { node: string } };
    const oldest = Number(engines.node.replace('>=', ''));
    assert.equal(describeVersion(`${oldest}.0.0`).result, 'ok');
    assert.partialDeepStrictEqual(describeVersion(`${oldest - 1}.9.0`), {
      result: 'warning',
      advice: `install Node.js ${oldest} or later`,
    });
  });

  it('passes with one version, and names the first nodes', () => {
    const nodes = ['g', 'f', 'e', 'd', 'c', 'b', 'a'].map((name) => [name, '0.2.0'] as const);
    assert.equal(compare(...nodes), 'ok 0.2.0 on a, b, c, d, e and 2 more');
  });

  it('warns of two commits of one version', () => {
    assert.equal(
      compare(['a', '0.2.0+bbbbbbbb'], ['b', '0.2.0+aaaaaaaa'], ['c', '0.2.0+bbbbbbbb']),
      'warning 0.2.0+aaaaaaaa on b; 0.2.0+bbbbbbbb on a, c',
    );
  });
});
