const checkPassword = async (user, password) => password === "right";
// The guide's code.

async function count(userOf, password, address = "203.0.113.7") {
  const statuses = {};
  for (let i = 0; i < 30; i++) {
    const status = await login(address, userOf(i), password);
    statuses[status] = (statuses[status] ?? 0) + 1;
  }
  return JSON.stringify(statuses);
}

const right = await count(() => "ann", "right");
const wrong = await count(() => "ann", "wrong");
const others = await count((i) => `user ${i}`, "wrong");
const spellings = await count((i) => ["ANN", " Ann "][i % 2], "wrong", "203.0.113.8");
const invalid = await count((i) => ["", " ", "€".repeat(400)][i % 3], "wrong", "203.0.113.9");
console.log(`right: ${right}; wrong: ${wrong}; other users: ${others}`);
console.log(`other spellings: ${spellings}; invalid names: ${invalid}`);
