#!/usr/bin/env node
// `npm publish` checks a package's executables before it builds them, so this file is not generated.
require('../../../dist/bin/kvctl.cjs');
