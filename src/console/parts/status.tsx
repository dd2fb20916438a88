/** Why something could not be loaded or done. Nothing if it could. */
export function Failure({ text }: { readonly text: string | null }) {
  return text === null ? null : <p class="failure">{text}</p>;
}

/** Stands for a page until its data are loaded. */
export function LoadingPage({ failure }: { readonly failure: string | null }) {
  return <p class={`page ${failure === null ? 'muted' : 'failure'}`}>{failure ?? 'Loading …'}</p>;
}
