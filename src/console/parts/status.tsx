/** Shows why something failed, or nothing if `text` is null. */
export function Failure({ text }: { readonly text: string | null }) {
  return text === null ? null : <p class="failure">{text}</p>;
}

/** A placeholder for a page until its data is loaded. */
export function LoadingPage({ failure }: { readonly failure: string | null }) {
  return <p class={`page ${failure === null ? 'muted' : 'failure'}`}>{failure ?? 'Loading …'}</p>;
}
