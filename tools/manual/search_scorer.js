// Rank a page by the words of the query in its own title. Sphinx gives a word in any heading the same weight.
globalThis.Scorer.score = ([, title, , , score]) => {
  const words = (new URLSearchParams(location.search).get("q") ?? "").toLowerCase().match(/\w{3,}/g) ?? [];
  return score + 10 * words.filter((word) => title.toLowerCase().includes(word)).length;
};
