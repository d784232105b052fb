;; Folds an input of CRC-32C into a shorter one with the same checksum. x^5275 + x^4508 + x^2751 + 1 is a multiple of the
;; polynomial, so a byte can be removed by XORing it into the bytes 767, 2,524 and 5,275 positions later.
;;
;; Seen from the later byte: each byte from $to on is XORed with the bytes 767, 2,524 and 5,275 positions before its
;; place in the history. That place begins at $from + 5,312, which gives the offsets 4,545, 2,788 and 37. Every distance
;; exceeds a step of 64 bytes, so the four vectors of a step are independent. $end - $to is a positive multiple of 64.
(module
  (memory (export "memory") 1 1)
  (func (export "fold") (param $from i32) (param $to i32) (param $end i32)
    (loop $step
      (v128.store offset=0 (local.get $to)
        (v128.xor
          (v128.xor (v128.load offset=0 (local.get $to)) (v128.load offset=4545 (local.get $from)))
          (v128.xor (v128.load offset=2788 (local.get $from)) (v128.load offset=37 (local.get $from)))))
      (v128.store offset=16 (local.get $to)
        (v128.xor
          (v128.xor (v128.load offset=16 (local.get $to)) (v128.load offset=4561 (local.get $from)))
          (v128.xor (v128.load offset=2804 (local.get $from)) (v128.load offset=53 (local.get $from)))))
      (v128.store offset=32 (local.get $to)
        (v128.xor
          (v128.xor (v128.load offset=32 (local.get $to)) (v128.load offset=4577 (local.get $from)))
          (v128.xor (v128.load offset=2820 (local.get $from)) (v128.load offset=69 (local.get $from)))))
      (v128.store offset=48 (local.get $to)
        (v128.xor
          (v128.xor (v128.load offset=48 (local.get $to)) (v128.load offset=4593 (local.get $from)))
          (v128.xor (v128.load offset=2836 (local.get $from)) (v128.load offset=85 (local.get $from)))))
      (local.set $from (i32.add (local.get $from) (i32.const 64)))
      (br_if $step (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 64))) (local.get $end))))))
