/** Next.js calls this once when a server starts, and not during the build. */
export async function register(): Promise<void> {
  if (process.env.NEXT_RUNTIME === 'nodejs') {
    const { start } = await import('./lifecycle.ts');
    await start();
  }
}
