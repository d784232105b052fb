;; The fast loops of LZ4 and Snappy. Each decodes elements while they are valid and far from both ends, and stops before
;; the first other one, which the checked steps of decompress.ts handle. So this code never decides that data is valid at
;; an edge, malformed or not portable.
;;
;; Both formats alternate between literal bytes and copies of earlier output, which have a distance and a length.
;; - An LZ4 sequence is a token, the literals, and a distance of two bytes. The high half of the token is the number of
;;   literals, and the low half the length of the copy less 4. A half of 15 continues in further bytes, while they are 255.
;; - A Snappy element begins with a tag. Its two low bits choose a literal (0), or a copy with a distance of 11 bits (1),
;;   two bytes (2) or four bytes (3). The other bits hold the length, and in form 1 also the top of the distance.
;;
;; All positions are addresses in the memory. Copies move 16 bytes at a time, and may read or write up to 64 bytes beyond
;; an end. What they write there is overwritten or never used.
(module
  (import "env" "memory" (memory 1))

  ;; Copies earlier output to [$to, $end). The copy may overlap its source, which repeats it.
  (func $repeat (param $to i32) (param $end i32) (param $distance i32)
    (if (i32.ge_u (local.get $distance) (i32.const 8))
      (then
        (loop $words
          (i64.store (local.get $to) (i64.load (i32.sub (local.get $to) (local.get $distance))))
          (br_if $words (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 8))) (local.get $end)))))
      (else
        (loop $bytes
          (i32.store8 (local.get $to) (i32.load8_u (i32.sub (local.get $to) (local.get $distance))))
          (br_if $bytes (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 1))) (local.get $end)))))))

  ;; Returns the new $at and $filled.
  (func (export "lz4")
    (param $at i32) (param $inputEnd i32) (param $filled i32) (param $outputEnd i32) (param $blockStart i32)
    (result i32 i32)
    (local $next i32) (local $token i32) (local $literals i32) (local $length i32) (local $more i32)
    (local $from i32) (local $to i32) (local $distance i32) (local $done i32) (local $source i32)
    (block $stop
      (loop $sequence
        (br_if $stop (i32.ge_u (local.get $at) (local.get $inputEnd)))
        (local.set $token (i32.load8_u (local.get $at)))
        (local.set $next (i32.add (local.get $at) (i32.const 1)))
        (local.set $literals (i32.shr_u (local.get $token) (i32.const 4)))
        (if (i32.eq (local.get $literals) (i32.const 15))
          (then
            (loop $longer
              (br_if $stop (i32.ge_u (local.get $next) (local.get $inputEnd)))
              ;; This bound also keeps the sums below from wrapping.
              (br_if $stop (i32.gt_u (local.get $literals) (i32.const 0x1000000)))
              (local.set $more (i32.load8_u (local.get $next)))
              (local.set $next (i32.add (local.get $next) (i32.const 1)))
              (local.set $literals (i32.add (local.get $literals) (local.get $more)))
              (br_if $longer (i32.eq (local.get $more) (i32.const 255))))))
        (local.set $from (local.get $next))
        (local.set $next (i32.add (i32.add (local.get $next) (local.get $literals)) (i32.const 2)))
        (br_if $stop (i32.ge_u (local.get $next) (local.get $inputEnd)))
        (local.set $distance (i32.load16_u (i32.sub (local.get $next) (i32.const 2))))
        (local.set $length (i32.add (i32.and (local.get $token) (i32.const 15)) (i32.const 4)))
        (if (i32.eq (local.get $length) (i32.const 19))
          (then
            (loop $longer
              (br_if $stop (i32.gt_u (local.get $length) (i32.const 0x1000000)))
              (local.set $more (i32.load8_u (local.get $next)))
              (local.set $next (i32.add (local.get $next) (i32.const 1)))
              (br_if $stop (i32.ge_u (local.get $next) (local.get $inputEnd)))
              (local.set $length (i32.add (local.get $length) (local.get $more)))
              (br_if $longer (i32.eq (local.get $more) (i32.const 255))))))
        (local.set $to (i32.add (local.get $filled) (local.get $literals)))
        ;; The distance 0 wraps to the largest number.
        (br_if $stop
          (i32.ge_u (i32.sub (local.get $distance) (i32.const 1)) (i32.sub (local.get $to) (local.get $blockStart))))
        (br_if $stop (i32.gt_u (i32.add (local.get $to) (local.get $length)) (local.get $outputEnd)))

        (v128.store (local.get $filled) (v128.load (local.get $from)))
        (v128.store offset=16 (local.get $filled) (v128.load offset=16 (local.get $from)))
        (if (i32.gt_u (local.get $literals) (i32.const 32))
          (then
            (local.set $done (i32.const 32))
            (loop $chunks
              (v128.store (i32.add (local.get $filled) (local.get $done))
                (v128.load (i32.add (local.get $from) (local.get $done))))
              (br_if $chunks
                (i32.lt_u (local.tee $done (i32.add (local.get $done) (i32.const 16))) (local.get $literals))))))
        (local.set $filled (i32.add (local.get $to) (local.get $length)))
        (local.set $at (local.get $next))
        (if (i32.lt_u (local.get $distance) (i32.const 16))
          (then
            (call $repeat (local.get $to) (local.get $filled) (local.get $distance))
            (br $sequence)))
        (loop $chunks
          (local.set $source (i32.sub (local.get $to) (local.get $distance)))
          (v128.store (local.get $to) (v128.load (local.get $source)))
          (v128.store offset=16 (local.get $to) (v128.load offset=16 (local.get $source)))
          (v128.store offset=32 (local.get $to) (v128.load offset=32 (local.get $source)))
          (br_if $chunks (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 48))) (local.get $filled))))
        (br $sequence)))
    (local.get $at) (local.get $filled))

  ;; Returns the new $at and $filled. Literals above 256 bytes and copies with a distance of four bytes stop it.
  (func (export "snappy")
    (param $at i32) (param $inputEnd i32) (param $filled i32) (param $outputEnd i32) (param $blockStart i32)
    (result i32 i32)
    (local $next i32) (local $tag i32) (local $kind i32) (local $length i32) (local $distance i32)
    (local $source i32) (local $end i32) (local $isShort i32)
    (block $stop
      (loop $element
        (br_if $stop (i32.ge_u (local.get $at) (local.get $inputEnd)))
        (local.set $tag (i32.load8_u (local.get $at)))
        (local.set $kind (i32.and (local.get $tag) (i32.const 3)))
        (local.set $length (i32.add (i32.shr_u (local.get $tag) (i32.const 2)) (i32.const 1)))
        (local.set $next (i32.add (local.get $at) (i32.const 1)))
        (if (i32.eqz (local.get $kind))
          (then
            (br_if $stop (i32.gt_u (local.get $length) (i32.const 61)))
            (if (i32.eq (local.get $length) (i32.const 61))
              (then
                (local.set $length (i32.add (i32.load8_u (local.get $next)) (i32.const 1)))
                (local.set $next (i32.add (local.get $next) (i32.const 1)))))
            (local.set $source (local.get $next))
            (local.set $next (i32.add (local.get $next) (local.get $length)))
            (local.set $distance (i32.const 16)))
          (else
            (br_if $stop (i32.eq (local.get $kind) (i32.const 3)))
            (local.set $isShort (i32.eq (local.get $kind) (i32.const 1)))
            (local.set $distance
              (select
                (i32.or (i32.shl (i32.shr_u (local.get $tag) (i32.const 5)) (i32.const 8)) (i32.load8_u (local.get $next)))
                (i32.load16_u (local.get $next))
                (local.get $isShort)))
            (local.set $length
              (select
                (i32.add (i32.and (i32.shr_u (local.get $tag) (i32.const 2)) (i32.const 7)) (i32.const 4))
                (local.get $length)
                (local.get $isShort)))
            (local.set $next (i32.add (local.get $next) (local.get $kind)))
            (br_if $stop
              (i32.ge_u
                (i32.sub (local.get $distance) (i32.const 1))
                (i32.sub (local.get $filled) (local.get $blockStart))))
            (local.set $source (i32.sub (local.get $filled) (local.get $distance)))))
        (br_if $stop (i32.ge_u (local.get $next) (local.get $inputEnd)))
        (local.set $end (i32.add (local.get $filled) (local.get $length)))
        (br_if $stop (i32.gt_u (local.get $end) (local.get $outputEnd)))
        (if (i32.lt_u (local.get $distance) (i32.const 16))
          (then (call $repeat (local.get $filled) (local.get $end) (local.get $distance)))
          (else
            (loop $chunks
              (v128.store (local.get $filled) (v128.load (local.get $source)))
              (v128.store offset=16 (local.get $filled) (v128.load offset=16 (local.get $source)))
              (local.set $source (i32.add (local.get $source) (i32.const 32)))
              (br_if $chunks
                (i32.lt_u (local.tee $filled (i32.add (local.get $filled) (i32.const 32))) (local.get $end))))))
        (local.set $filled (local.get $end))
        (local.set $at (local.get $next))
        (br $element)))
    (local.get $at) (local.get $filled)))
