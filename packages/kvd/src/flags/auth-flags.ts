/** Authentication flags: `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost`. */
import { type FlagSpec, memberFlag, uint } from './flag-kinds.ts';
import { FlagValueError, parseDurationMs, parseUint } from './go-values.ts';

/** The settings in `--auth-token=jwt,…`. */
export interface JwtSettings {
  /** Value of the `sign-method` option. */
  readonly method: string;
  /** Value of the `priv-key` option. */
  readonly privateKeyFile: string | undefined;
  /** Value of the `pub-key` option. */
  readonly publicKeyFile: string | undefined;
  readonly ttlMs: number;
}

const jwtOptions: readonly string[] = ['sign-method', 'priv-key', 'pub-key', 'ttl'];
const jwtTtlDefault = '5m';
const bcryptCosts = { min: 4, max: 31, default: 10 } as const;

const authToken: FlagSpec<JwtSettings | undefined> = {
  group: 'Security',
  help:
    "Type of authentication tokens: 'simple', or 'jwt' with options: jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m. " +
    'Must be the same on all members.',
  default: 'simple',
  parse: parseToken,
};

export const authFlags = {
  authToken,
  authTokenTtl: memberFlag(
    'authTokenTtlSeconds',
    uint,
    'Security',
    'Seconds after its last use at which a simple token expires.',
  ),
  bcryptCost: {
    ...memberFlag(
      'bcryptCost',
      uint,
      'Security',
      'bcrypt cost for hashing new passwords, from 4 to 31. Each increment doubles the time.',
    ),
    parse: (text: string): number => {
      // Generated configurations use 0 for an unset value.
      const cost = parseUint(text) || bcryptCosts.default;
      if (cost >= bcryptCosts.min && cost <= bcryptCosts.max) return cost;
      throw new FlagValueError(`must be from ${bcryptCosts.min} to ${bcryptCosts.max}`);
    },
  },
};

/** Parses `--auth-token`. Returns undefined for simple tokens. */
function parseToken(text: string): JwtSettings | undefined {
  const [kind, ...pairs] = text.split(',');
  if (text === 'simple') return undefined;
  if (kind !== 'jwt') throw new FlagValueError("must be 'simple' or 'jwt,…'");
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const [name, value, ...more] = pair.split('=');
    if (!jwtOptions.includes(name!) || value === undefined || more.length > 0 || options.has(name!)) {
      throw new FlagValueError(`invalid auth options: ${pair}`);
    }
    options.set(name!, value);
  }
  return {
    method: options.get('sign-method') ?? '',
    privateKeyFile: options.get('priv-key') || undefined,
    publicKeyFile: options.get('pub-key') || undefined,
    ttlMs: parseDurationMs(options.get('ttl') || jwtTtlDefault),
  };
}
