import assert from 'node:assert/strict';
import { dropSpaces } from '../../scripts/package/drop-spaces.js';

describe('dropSpaces', () => {
  it('keeps lines, comments, and every space of a text, a template or a pattern', () => {
    const code = ['// src/a, b.ts', 'if (a - -b) {', '  c = [" , //", / = /g, `x:\n  y ${f(z, 1)} ; `];', '}'];
    const tight = ['// src/a, b.ts', 'if(a - -b){', 'c=[" , //",/ = /g,`x:\n  y ${f(z,1)} ; `];', '}'];
    assert.equal(dropSpaces(code.join('\n')), tight.join('\n'));
  });
});
