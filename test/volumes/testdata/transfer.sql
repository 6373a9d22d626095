-- A pgbench script. Each client numbers its transactions, and records them in the ledger.
\set n :n + 1
\set account random(1, 10000)
\set amount random(-5000, 5000)
BEGIN;
UPDATE accounts SET balance = balance + :amount WHERE id = :account;
INSERT INTO ledger VALUES (:run, :client_id, :n, :amount);
COMMIT;
