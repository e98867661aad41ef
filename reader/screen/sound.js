// Sounds for tap results.

// [Hz, starts at, lasts] in seconds: up for paid, low and long for declined, three short ones for "hold it again".
const TONES = {
  paid: [[784, 0, 0.11], [1175, 0.11, 0.24]],
  declined: [[233, 0, 0.2], [175, 0.24, 0.42]],
  hold_again: [[622, 0, 0.09], [622, 0.16, 0.09], [622, 0.32, 0.09]],
};
const audio = new AudioContext({ latencyHint: "interactive" });

export function play(name) {
  if (!name || audio.state !== "running") return;
  for (const [hertz, start, length] of TONES[name]) {
    const tone = audio.createOscillator(), volume = audio.createGain(), from = audio.currentTime + start;
    tone.type = name === "declined" ? "sawtooth" : "triangle";
    tone.frequency.value = hertz;
    volume.gain.setValueAtTime(0, from);
    volume.gain.linearRampToValueAtTime(0.5, from + 0.008);
    volume.gain.setValueAtTime(0.5, from + length - 0.03);
    volume.gain.linearRampToValueAtTime(0, from + length);
    tone.connect(volume).connect(audio.destination);
    tone.start(from);
    tone.stop(from + length);
  }
}

// By default browsers block audio until the first completed touch or key press, and iOS again after an interruption.
// Calls `changed(needsTouch)`. A device without audio output stays silent, but stops asking for a touch.
export function watchSound(changed) {
  let wasTouched = false; // Since the audio state last changed.
  const tell = () => changed(audio.state !== "running" && !wasTouched);
  audio.addEventListener("statechange", () => {
    wasTouched = false;
    tell();
  });
  const resume = () => {
    if (audio.state === "running") return;
    audio.resume().catch(() => undefined); // WebKit rejects this without audio output.
    if (wasTouched) return;
    wasTouched = true;
    tell();
  };
  for (const event of ["pointerup", "keydown"]) addEventListener(event, resume);
  setTimeout(tell, 300);
}
