/** Detects a schedule that one handle declares twice, which usually means a hot reload. */
import type { ValueSpace } from '@quorate/client';
import { callerAccess, warn } from '@quorate/client/internal';

/** For each handle, the number of open declarations of each namespace and name. */
const countsByHandle = new WeakMap<object, Map<string, number>>();

/** Records a declaration until `closed` is aborted, and warns if an earlier one is still open. */
export function noteDeclaration(db: ValueSpace, name: string, closed: AbortSignal): void {
  const { root, prefix } = callerAccess.scopeOf(db);
  const counts = countsByHandle.get(root) ?? new Map<string, number>();
  const key = `${prefix}/${name}`;
  const earlierCount = counts.get(key) ?? 0;
  countsByHandle.set(root, counts.set(key, earlierCount + 1));
  closed.addEventListener('abort', () => {
    const count = counts.get(key)! - 1;
    if (count === 0) counts.delete(key);
    else counts.set(key, count);
  });
  if (earlierCount === 1)
    warn(
      `schedule ${name} is already declared in this process, so each run may use either handler; ` +
        'with hot reloading, close the previous schedule before declaring it again',
    );
}
