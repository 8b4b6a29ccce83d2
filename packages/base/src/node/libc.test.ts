import { describe, expect, test, vi } from 'vitest';
import { needs } from '../testing/index.ts';
import { libcFunction } from './libc.ts';

// What webpack provides after the first import of a bundled koffi has thrown.
vi.mock('koffi', () => ({ default: undefined }));

describe('libcFunction', needs('a POSIX system', process.platform !== 'win32'), () => {
  test('loads the installed koffi if the imported one has no exports', async () => {
    const getpid = await libcFunction('int getpid()');
    expect(getpid()).toBe(process.pid);
  });
});
