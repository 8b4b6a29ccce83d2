import { isAbsolute } from 'node:path';
import { Module, type OnApplicationShutdown } from '@nestjs/common';
import { open, Quorate } from 'quorate';

function openStore(): Promise<Quorate> {
  // The thread keeps a busy event loop from delaying other processes. It takes about 55 MB.
  return open({ dataDir: dataDir(), shared: true, thread: true });
}

/** The build deletes its output directory, so production needs a path outside the project. */
function dataDir(): string {
  const path = process.env.DATA_DIR;
  if (process.env.NODE_ENV !== 'production') return path || 'data';
  if (path === undefined || !isAbsolute(path)) throw new Error('set DATA_DIR to an absolute path outside the project');
  return path;
}

/** Provides the member, so that other providers can inject `Quorate`. */
@Module({ providers: [{ provide: Quorate, useFactory: openStore }], exports: [Quorate] })
export class StoreModule implements OnApplicationShutdown {
  constructor(private readonly db: Quorate) {}

  /** This is the last hook. The HTTP server and the workers have closed by now. */
  async onApplicationShutdown(): Promise<void> {
    await this.db.close();
  }
}
