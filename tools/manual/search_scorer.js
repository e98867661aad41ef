// Sphinx finds whole pages, but a chapter is long. Lead each result to the heading that has most of the query's words,
// and rank it by their number. Among equals, the guide comes first.
globalThis.Scorer.score = (result) => {
  const [page, title, anchor, , score] = result;
  const words = (new URLSearchParams(location.search).get("q") ?? "").toLowerCase().match(/\w{3,}/g) ?? [];
  const countWords = (text) => words.filter((word) => text.toLowerCase().includes(word)).length;

  let best = countWords(title);
  if (!anchor) {
    const { alltitles, docnames } = Search._index;
    for (const [heading, places] of Object.entries(alltitles)) {
      const id = places.find(([index]) => docnames[index] === page)?.[1];
      if (id && countWords(heading) > best) {
        best = countWords(heading);
        result[1] = `${title} > ${heading}`;
        result[2] = `#${id}`;
      }
    }
  }
  return score + 20 * best + (page.startsWith("docs/guide/") ? 10 : 0);
};
