/** Builds the latest release, and prints its folder. It runs from its source, because the compiled bench does not contain `test`. */
import { buildRelease } from '../../../test/compatibility/previous-release.ts';

console.log(buildRelease());
